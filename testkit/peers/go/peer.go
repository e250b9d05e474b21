// peer LIBRARY URL: runs a third-party lock library, and executes commands from standard input. The
// protocol is described in ../README.md.
package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"runtime/debug"
	"strconv"
	"strings"
	"time"

	"github.com/go-redsync/redsync/v4"
	redsyncredis "github.com/go-redsync/redsync/v4/redis"
	"github.com/go-redsync/redsync/v4/redis/goredis/v9"
	"github.com/redis/go-redis/v9"
)

const module = "github.com/go-redsync/redsync/v4"

type peer struct {
	redsync *redsync.Redsync
	mutex   *redsync.Mutex
}

func (p *peer) acquire(name string, ttl, wait time.Duration) (bool, error) {
	if ttl == 0 {
		return false, errors.New("redsync requires a ttl")
	}
	p.mutex = p.redsync.NewMutex(name,
		redsync.WithExpiry(ttl),
		redsync.WithTries(math.MaxInt),
		// The default timeout per attempt, 5% of the ttl, is too short for a loaded test machine.
		redsync.WithTimeoutFactor(0.5))
	if wait == 0 {
		return acquireResult(p.mutex.TryLock())
	}
	ctx, cancel := context.WithTimeout(context.Background(), wait)
	defer cancel()
	return acquireResult(p.mutex.LockContext(ctx))
}

func (p *peer) release() (bool, error) {
	return holderResult(p.mutex.Unlock())
}

func (p *peer) extend(ttl time.Duration) (bool, error) {
	redsync.WithExpiry(ttl).Apply(p.mutex)
	return holderResult(p.mutex.Extend())
}

// acquireResult reports whether the lock was granted. A busy lock is not an error.
func acquireResult(err error) (bool, error) {
	var taken *redsync.ErrTaken
	if errors.As(err, &taken) || errors.Is(err, redsync.ErrFailed) {
		return false, nil
	}
	return err == nil, err
}

// holderResult reports whether the lock was still held. Redsync returns an error both if another
// client holds the lock and if it has expired.
func holderResult(held bool, err error) (bool, error) {
	var taken *redsync.ErrTaken
	if errors.As(err, &taken) || errors.Is(err, redsync.ErrLockAlreadyExpired) {
		return false, nil
	}
	return held, err
}

func (p *peer) execute(args []string) (string, error) {
	choose := func(yes, no string) func(bool, error) (string, error) {
		return func(ok bool, err error) (string, error) {
			if ok {
				return yes, err
			}
			return no, err
		}
	}
	switch {
	case args[0] == "acquire" && len(args) == 4:
		ttl, err := milliseconds(args[2])
		if err != nil {
			return "", err
		}
		wait, err := milliseconds(args[3])
		if err != nil {
			return "", err
		}
		return choose("held", "busy")(p.acquire(args[1], ttl, wait))
	case args[0] == "acquire" && len(args) == 5:
		return "", errors.New("redsync does not support automatic renewal")
	case args[0] == "release" && len(args) == 1:
		return choose("released", "not-held")(p.release())
	case args[0] == "extend" && len(args) == 2:
		ttl, err := milliseconds(args[1])
		if err != nil {
			return "", err
		}
		return choose("extended", "not-held")(p.extend(ttl))
	}
	return "", fmt.Errorf("unknown command: %q", args)
}

func milliseconds(text string) (time.Duration, error) {
	number, err := strconv.Atoi(text)
	return time.Duration(number) * time.Millisecond, err
}

func version() string {
	info, _ := debug.ReadBuildInfo()
	for _, dependency := range info.Deps {
		if dependency.Path == module {
			return strings.TrimPrefix(dependency.Version, "v")
		}
	}
	return "unknown"
}

func run() error {
	if len(os.Args) != 3 || os.Args[1] != "redsync" {
		return errors.New("usage: peer redsync URL[,URL...]")
	}
	var pools []redsyncredis.Pool
	for _, url := range strings.Split(os.Args[2], ",") {
		options, err := redis.ParseURL(url)
		if err != nil {
			return err
		}
		client := redis.NewClient(options)
		if err := client.Ping(context.Background()).Err(); err != nil {
			return err
		}
		pools = append(pools, goredis.NewPool(client))
	}
	fmt.Println("ready", version())
	peer := peer{redsync: redsync.New(pools...)}
	lines := bufio.NewScanner(os.Stdin)
	for lines.Scan() {
		response, err := peer.execute(strings.Fields(lines.Text()))
		if err != nil {
			response = "error " + strings.ReplaceAll(err.Error(), "\n", " ")
		}
		fmt.Println(response)
	}
	return lines.Err()
}

func main() {
	if err := run(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}
