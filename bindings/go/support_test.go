package leasehold_test

import (
	"bufio"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"leasehold"
)

// hangTimeout is the time after which a wait has hung. No test asserts a shorter upper bound.
const hangTimeout = time.Minute

func TestMain(m *testing.M) {
	leasehold.SetLogger(slog.New(logged))
	os.Exit(m.Run())
}

// logged has the messages of all tests.
var logged = &recorder{Handler: slog.NewTextHandler(io.Discard, nil)}

type recorder struct {
	slog.Handler
	messages sync.Map
}

func (r *recorder) Handle(_ context.Context, record slog.Record) error {
	line := record.Level.String() + " " + record.Message
	record.Attrs(func(attr slog.Attr) bool {
		line += " " + attr.String()
		return true
	})
	r.messages.Store(line, nil)
	return nil
}

func (r *recorder) has(parts ...string) bool {
	for line := range r.messages.Range {
		if !slices.ContainsFunc(parts, func(part string) bool { return !strings.Contains(line.(string), part) }) {
			return true
		}
	}
	return false
}

// must returns the result of a call that the test expects to succeed.
func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func expectError(t *testing.T, err error, targets ...error) {
	t.Helper()
	for _, target := range targets {
		if !errors.Is(err, target) {
			t.Fatalf("the error is %v, want %v", err, target)
		}
	}
}

func expect[T comparable](t *testing.T, got, want T) {
	t.Helper()
	if got != want {
		t.Fatalf("got %v, want %v", got, want)
	}
}

// eventually polls a condition for which there is no event.
func eventually(t *testing.T, what string, condition func() bool) {
	t.Helper()
	for start := time.Now(); !condition(); time.Sleep(2 * time.Millisecond) {
		if time.Since(start) > hangTimeout {
			t.Fatalf("timed out waiting for %s", what)
		}
	}
}

func awaitWaiters(t *testing.T, client *leasehold.Client, name string, count int) {
	t.Helper()
	eventually(t, "the waiters", func() bool { return must(client.Inspect(t.Context(), name)).WaiterCount == int64(count) })
}

func awaitUnused(t *testing.T, client *leasehold.Client, name string) {
	t.Helper()
	eventually(t, "an unused lock", func() bool {
		info := must(client.Inspect(t.Context(), name))
		return info.HolderCount+info.WaiterCount == 0
	})
}

func connect(t *testing.T, url string) *leasehold.Client {
	client := must(leasehold.Connect(url))
	t.Cleanup(func() { closeSoon(client) })
	return client
}

func closeSoon(client *leasehold.Client) {
	ctx, cancel := context.WithTimeout(context.Background(), 200*time.Millisecond)
	defer cancel()
	_ = client.Shutdown(ctx)
}

func newSaga(client *leasehold.Client, steps ...leasehold.SagaStep[int]) *leasehold.Saga[int] {
	return must(leasehold.NewSaga(client, "saga", leasehold.SagaConfig[int]{Steps: steps}))
}

func memoryURL() string { return "memory://" + rand.Text() }

// redisURL returns the URL of an empty namespace. The tests of a package name a server of their own.
func redisURL(t *testing.T) string {
	url := os.Getenv("LEASEHOLD_TEST_REDIS")
	if url == "" {
		url = requireRedis(t, sharedRedis).directURL
	}
	return url + "?prefix=" + rand.Text() + ":"
}

// helper is a program of the test kit. It exits when its standard input is closed, and so with this process.
type helper struct {
	command *exec.Cmd
	input   io.WriteCloser
	output  *bufio.Scanner
}

func startHelper(name string, arguments ...string) (*helper, error) {
	target := cmp.Or(os.Getenv("CARGO_TARGET_DIR"), "../../target")
	command := exec.Command(filepath.Join(target, "debug", name), arguments...)
	return &helper{command, must(command.StdinPipe()), bufio.NewScanner(must(command.StdoutPipe()))}, command.Start()
}

func (h *helper) readLine() (string, error) {
	if !h.output.Scan() {
		return "", fmt.Errorf("%s has exited", h.command)
	}
	return h.output.Text(), nil
}

func (h *helper) kill() {
	_ = h.command.Process.Kill()
	_ = h.command.Wait()
}

// redis is a server, and a fault proxy in front of it: testkit/src/bin/deployment.rs.
type redis struct {
	*helper
	proxyURL, directURL string
}

func startRedis() (*redis, error) {
	process, err := startHelper("deployment", "redis")
	if err != nil {
		return nil, err
	}
	line, err := process.readLine()
	words := strings.Fields(line)
	if err != nil || words[0] != "ready" {
		return nil, cmp.Or(err, errors.New(line))
	}
	return &redis{helper: process, proxyURL: words[1], directURL: words[2]}, nil
}

var sharedRedis = sync.OnceValues(startRedis)

// requireRedis skips the test if the server cannot start, or fails it if REQUIRE lists the server.
func requireRedis(t *testing.T, start func() (*redis, error)) *redis {
	server, err := start()
	if err != nil && slices.Contains(strings.Fields(strings.ReplaceAll(os.Getenv("REQUIRE"), ",", " ")), "redis") {
		t.Fatal(err)
	} else if err != nil {
		t.Skip("no Redis: ", err)
	}
	return server
}

func (r *redis) send(command string) {
	must(fmt.Fprintln(r.input, command))
	if response := must(r.readLine()); strings.HasPrefix(response, "error ") {
		panic(response)
	}
}

// attempt is a call in another goroutine.
type attempt struct {
	cancel  context.CancelFunc
	outcome func() (string, error)
}

// start returns when call waits for its context, which it does after the core has its request.
func start(ctx context.Context, call func(context.Context) (string, error)) *attempt {
	ctx, cancel := context.WithCancel(ctx)
	waits, done := make(chan struct{}), make(chan struct{})
	announce := sync.OnceFunc(func() { close(waits) })
	var result string
	var err error
	go func() {
		defer close(done)
		defer announce()
		result, err = call(announcingContext{ctx, announce})
	}()
	<-waits
	return &attempt{cancel, func() (string, error) {
		<-done
		return result, err
	}}
}

type announcingContext struct {
	context.Context
	announce func()
}

func (c announcingContext) Done() <-chan struct{} {
	c.announce()
	return c.Context.Done()
}
