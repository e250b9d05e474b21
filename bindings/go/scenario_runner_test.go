package leasehold_test

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"leasehold"
)

// runner runs the steps of one scenario through the public API. testkit/scenarios/README.md describes them.
type runner struct {
	t   *testing.T
	url string
	// The first client connects through it, if the scenario has a partition.
	proxy   *redis
	clients [2]*leasehold.Client
	// The leases of all kinds, by their holder.
	held      sync.Map
	attempts  map[string]*attempt
	observed  map[string]chan string
	tickets   map[string]string
	processes map[string]*helper
}

// noResult is the result of a step that only checks.
const noResult = "<nil>"

func newRunner(t *testing.T, url string, usesProxy bool) *runner {
	first := url
	var proxy *redis
	if usesProxy {
		proxy = requireRedis(t, startRedis)
		t.Cleanup(func() { _ = proxy.input.Close() })
		first, url = proxy.proxyURL, proxy.directURL
	}
	return &runner{
		t: t, url: url, proxy: proxy, clients: [2]*leasehold.Client{connect(t, first), connect(t, url)},
		attempts: map[string]*attempt{}, observed: map[string]chan string{},
		tickets: map[string]string{}, processes: map[string]*helper{},
	}
}

func (r *runner) run(steps []step) {
	ctx, cancel := context.WithCancel(r.t.Context())
	defer cancel()
	// A deadline would become the wait of each call.
	defer time.AfterFunc(2*hangTimeout, cancel).Stop()
	for index, s := range steps {
		result, err := r.perform(ctx, s)
		if err != nil {
			result = resultOf(err)
		}
		if result != s.expected() && (err != nil || result != noResult) {
			r.t.Fatalf("step %d (%s): got %q, want %q; the error is %v", index+1, s.Do, result, s.expected(), err)
		}
	}
}

func resultOf(err error) string {
	var own *leasehold.Error
	switch {
	case errors.Is(err, leasehold.ErrBusy):
		return "busy"
	case errors.Is(err, errStep):
		return "failed"
	case errors.Is(err, context.Canceled):
		return "cancelled"
	case errors.As(err, &own):
		return string(own.Code)
	}
	return err.Error()
}

func (r *runner) perform(ctx context.Context, s step) (string, error) {
	client := r.client(s)
	switch s.Do {
	case "acquire", "try":
		return r.acquire(ctx, s)
	case "start":
		r.attempts[s.Who] = start(ctx, func(ctx context.Context) (string, error) { return r.acquire(ctx, s) })
	case "cancel":
		r.attempts[s.Who].cancel()
	case "outcome":
		return r.attempts[s.Who].outcome()
	case "each":
		return r.acquireEach(ctx, s)
	case "resume":
		lease, err := client.Resume(ctx, r.tickets[s.Holder]+or(s.Value, ""))
		if err == nil {
			expect(r.t, must(lease.FencingToken()), r.token(s.Holder))
		}
		return r.keep(s.Who)(lease, err)
	case "resize":
		_, err := client.Semaphore(s.Lock, s.Capacity).Resize(ctx, *s.Permits)
		return "ok", err
	case "connect":
		_, err := leasehold.Connect(s.URL)
		return "ok", err
	case "shutdown":
		closeSoon(client)
	case "partition":
		r.proxy.send("black-hole")
	case "heal":
		r.proxy.send("heal")
	case "process":
		r.startProcess(s)
	case "kill":
		r.processes[s.Who].kill()
	default:
		return r.performOnLease(ctx, s)
	}
	return noResult, nil
}

func (r *runner) performOnLease(ctx context.Context, s step) (string, error) {
	switch s.Do {
	case "release":
		status, err := holding[anyLease](r, s.Who).Release()
		expect(r.t, err != nil, status == leasehold.ReleaseStatusLost)
		return string(status), nil
	case "held":
		return strconv.FormatBool(holding[anyLease](r, s.Who).Held()), nil
	case "lost":
		return r.awaitLoss(ctx, holding[anyLease](r, s.Who))
	case "degraded":
		return strconv.FormatBool(r.lease(s.Who).Degraded()), nil
	case "fencing_token":
		_, err := r.lease(s.Who).FencingToken()
		return "ok", err
	case "mode":
		return string(r.lease(s.Who).Mode()), nil
	case "extend":
		return "ok", r.lease(s.Who).Extend(ctx, s.TTL.duration())
	case "check":
		return "ok", r.lease(s.Who).Check(s.Min.duration())
	case "downgrade":
		return "ok", r.lease(s.Who).Downgrade(ctx)
	case "upgrade":
		return "ok", r.lease(s.Who).Upgrade(ctx)
	case "detach":
		ticket, err := r.lease(s.Who).Detach(ctx)
		if err == nil {
			r.tickets[s.Who] = ticket
		}
		return "ok", err
	}
	return r.inspect(ctx, s)
}

func (r *runner) inspect(ctx context.Context, s step) (string, error) {
	observer := r.clients[1]
	switch s.Do {
	case "epoch":
		epoch, ok := r.lease(s.Who).Epoch()
		expect(r.t, ok, s.Holder != "")
		expect(r.t, epoch >= r.token(s.Holder), true)
	case "fencing_tokens":
		tokens := r.tokens(s.Order)
		expect(r.t, fmt.Sprint(tokens), fmt.Sprint(slices.Compact(slices.Sorted(slices.Values(tokens)))))
	case "inspect":
		info := must(observer.Inspect(ctx, s.Lock))
		first := append(info.Holders, leasehold.HolderInfo{})[0]
		expect(r.t, or(first.FencingToken, 0), r.token(s.Holder))
		expect(r.t, info.WaiterCount, int64(s.Waiting))
		expect(r.t, s.Note == "" || first.Client.Note == s.Note, true)
	case "holders":
		r.expectHolders(must(observer.Inspect(ctx, s.Lock)), r.tokens(s.Order))
	case "queued":
		awaitWaiters(r.t, observer, s.Lock, or(s.Count, 1))
	case "free":
		awaitUnused(r.t, observer, s.Lock)
	case "force_release":
		wasHeld, err := observer.ForceRelease(ctx, s.Lock, leasehold.ForceRelease{Reason: "a test", FencingToken: r.token(s.Who)})
		return strconv.FormatBool(wasHeld), err
	case "request_release":
		r.attempts["request "+s.Who] = start(ctx, func(ctx context.Context) (string, error) {
			result, err := r.client(s).RequestRelease(ctx, s.Lock, leasehold.RequestRelease{Reason: s.Note, GracePeriod: s.Wait.duration()})
			if errors.Is(err, leasehold.ErrStillHeld) {
				err = nil
			}
			return string(result.Status), err
		})
	case "request_result":
		return r.attempts["request "+s.Who].outcome()
	case "release_requested":
		expect(r.t, must(first(r.lease(s.Who).ReleaseRequests(ctx))).Reason, s.Note)
	default:
		return r.coordinate(ctx, s)
	}
	return noResult, nil
}

func (r *runner) expectHolders(info leasehold.LockInfo, tokens []int64) {
	expect(r.t, info.HolderCount, int64(len(tokens)))
	for _, holder := range info.Holders {
		expect(r.t, slices.Contains(tokens, *holder.FencingToken), true)
	}
}

func (r *runner) awaitLoss(ctx context.Context, lease anyLease) (string, error) {
	ctx, cancel := lease.Context(ctx)
	defer cancel()
	<-ctx.Done()
	var loss *leasehold.Error
	if !errors.As(context.Cause(ctx), &loss) {
		return "", context.Cause(ctx)
	}
	expectError(r.t, lease.Err(), leasehold.ErrLockLost)
	return string(loss.Reason), nil
}

func (r *runner) startProcess(s step) {
	process := must(startHelper("holder", r.url, s.Lock, fmt.Sprint(or(s.TTL, 30_000))))
	r.t.Cleanup(process.kill)
	r.processes[s.Who] = process
	for s.Expect == "held" && !strings.HasPrefix(must(process.readLine()), "granted") {
	}
}

func (r *runner) acquire(ctx context.Context, s step) (string, error) {
	client, keep, isTry := r.client(s), r.keep(s.Who), s.Do == "try"
	switch {
	case s.Latch != nil:
		ctx, cancel := s.within(ctx)
		defer cancel()
		return r.useLatch(s, func(latch *leasehold.CountDownLatch) (any, error) { return "ok", latch.Wait(ctx) })
	case s.Locks != nil && isTry:
		return keep(client.TryAcquireAll(ctx, r.locks(s)...))
	case s.Locks != nil:
		return keep(client.AcquireAll(ctx, r.locks(s)...))
	case s.Value != nil && isTry:
		return keep(client.Election(s.Lock, s.options()...).TryCampaign(ctx, []byte(*s.Value)))
	case s.Value != nil:
		return keep(client.Election(s.Lock, s.options()...).Campaign(ctx, []byte(*s.Value)))
	case s.Parties != nil:
		return keep(client.DoubleBarrier(s.Lock, *s.Parties, s.options()...).Enter(ctx))
	case isTry:
		return keep(r.lock(s, s.Lock).TryAcquire(ctx))
	}
	return keep(r.lock(s, s.Lock).Acquire(ctx))
}

func (r *runner) acquireEach(ctx context.Context, s step) (string, error) {
	results, err := r.client(s).TryAcquireEach(ctx, r.locks(s)...)
	var texts []string
	for index, result := range results {
		text, err := r.keep(s.Who+"."+s.Locks[index])(result.Lease, result.Err)
		if err != nil {
			text = resultOf(err)
		}
		texts = append(texts, text)
	}
	return strings.Join(texts, ","), err
}

func (r *runner) keep(who string) func(anyLease, error) (string, error) {
	return func(lease anyLease, err error) (string, error) {
		if err == nil {
			r.held.Store(who, lease)
		}
		return "held", err
	}
}

// anyLease is what a lease and a multi-lease have in common.
type anyLease interface {
	Held() bool
	Err() error
	Context(context.Context) (context.Context, context.CancelFunc)
	Release() (leasehold.ReleaseStatus, error)
}

func holding[T any](r *runner, who string) T {
	lease, ok := r.held.Load(who)
	if !ok {
		r.t.Fatalf("%q has no lease", who)
	}
	return lease.(T)
}

func (r *runner) lease(who string) *leasehold.Lease {
	switch lease := holding[anyLease](r, who).(type) {
	case *leasehold.Leadership:
		return lease.Lease
	case *leasehold.BarrierMember:
		return lease.Lease
	case *leasehold.Registration:
		return lease.Lease
	}
	return holding[*leasehold.Lease](r, who)
}

// token returns 0 for no holder.
func (r *runner) token(who string) int64 {
	if who == "" {
		return 0
	}
	return must(r.lease(who).FencingToken())
}

func (r *runner) tokens(holders []string) (tokens []int64) {
	for _, who := range holders {
		tokens = append(tokens, r.token(who))
	}
	return tokens
}

func (r *runner) client(s step) *leasehold.Client { return r.clients[max(s.Client, 1)-1] }

func (r *runner) lock(s step, name string) *leasehold.Lock {
	client, options := r.client(s), s.options()
	switch {
	case s.Batched:
		return must(client.Batcher(0, 0)).Lock(name, options...)
	case s.Permits != nil:
		return client.Semaphore(name, s.Capacity, options...).Permits(*s.Permits)
	case s.Read:
		return client.RWLock(name, options...).Read()
	}
	return client.Lock(name, options...)
}

func (r *runner) locks(s step) (locks []*leasehold.Lock) {
	for _, name := range s.Locks {
		locks = append(locks, r.lock(s, name))
	}
	return locks
}

func (s step) options() (options []leasehold.Option) {
	add := func(isSet bool, option leasehold.Option) {
		if isSet {
			options = append(options, option)
		}
	}
	add(s.TTL != nil, leasehold.TTL(s.TTL.duration()))
	add(s.Wait != nil, leasehold.Wait(s.Wait.duration()))
	add(s.Renew != nil, leasehold.Renew(or(s.Renew, true)))
	add(s.MaxHold != nil, leasehold.MaxHold(s.MaxHold.duration()))
	add(s.MinHold != nil, leasehold.MinHold(s.MinHold.duration()))
	add(s.MaxQueue != nil, leasehold.MaxQueue(or(s.MaxQueue, 0)))
	add(s.Owner != nil, leasehold.OwnedBy(leasehold.Owner(fmt.Sprintf("%032x", or(s.Owner, 0)))))
	add(s.Priority != nil, leasehold.Priority(or(s.Priority, 0)))
	add(s.DeadlockPriority != nil, leasehold.DeadlockPriority(or(s.DeadlockPriority, 0)))
	add(s.Note != "", leasehold.Note(s.Note))
	add(s.OnUnavailable != "", leasehold.OnUnavailable(leasehold.OutagePolicy(s.OnUnavailable)))
	return options
}

// within returns a context whose deadline is the step's wait. An expired one would cancel the call before it starts.
func (s step) within(ctx context.Context) (context.Context, context.CancelFunc) {
	if s.Wait == nil {
		return context.WithCancel(ctx)
	}
	return context.WithTimeout(ctx, max(s.Wait.duration(), 100*time.Millisecond))
}

func first[T any](sequence iter.Seq2[T, error]) (none T, _ error) {
	for item, err := range sequence {
		return item, err
	}
	return none, errors.New("the sequence is empty")
}
