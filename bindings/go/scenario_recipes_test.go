package leasehold_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"strings"
	"time"

	"leasehold"
)

// errStep is the error of a function or a codec that a step tells to fail.
var errStep = errors.New("as the step demands")

func (s step) failIfNoted() error {
	if s.Note == "" {
		return nil
	}
	return fmt.Errorf("%s: %w", s.Note, errStep)
}

func (s step) metadata() map[string]string { return map[string]string{"value": or(s.Value, "")} }

func nothing(context.Context, *leasehold.Lease) error { return nil }

// coordinate performs the steps of elections, latches, barriers and the registry.
func (r *runner) coordinate(ctx context.Context, s step) (string, error) {
	client := r.client(s)
	switch s.Do {
	case "proclaim":
		return "ok", holding[*leasehold.Leadership](r, s.Who).Proclaim(ctx, []byte(or(s.Value, "")))
	case "observe":
		r.observed[s.Who] = observe(ctx, client.Election(s.Lock).Observe, summarizeLeader)
	case "change":
		return r.awaitObserved(s.Who, r.expectedLeader(s))
	case "leader":
		leader, err := client.Election(s.Lock).Leader(ctx)
		expect(r.t, errors.Is(err, leasehold.ErrNotFound), s.Holder == "")
		expect(r.t, summarizeLeader(&leader), r.expectedLeader(s))
	case "count_down":
		return r.useLatch(s, func(latch *leasehold.CountDownLatch) (any, error) { return latch.CountDown(ctx, int64(or(s.Count, 1))) })
	case "count":
		return r.useLatch(s, func(latch *leasehold.CountDownLatch) (any, error) { return latch.Count(ctx) })
	case "leave":
		ctx, cancel := s.within(ctx)
		defer cancel()
		return "ok", holding[*leasehold.BarrierMember](r, s.Who).Leave(ctx)
	case "register":
		return r.keep(s.Who)(client.Service(s.Lock).Register(ctx, leasehold.Instance{ID: s.Who, Metadata: s.metadata()}))
	case "set_metadata":
		return "ok", holding[*leasehold.Registration](r, s.Who).SetMetadata(ctx, s.metadata())
	case "instances":
		instances, err := client.Service(s.Lock).Instances(ctx)
		return summarizeInstances(instances), err
	case "watch":
		r.observed[s.Who] = observe(ctx, client.Service(s.Lock).Watch, summarizeInstances)
	case "watched":
		return r.awaitObserved(s.Who, strings.Join(s.Order, ","))
	default:
		return performRecipe(ctx, client, s)
	}
	return noResult, nil
}

func (r *runner) useLatch(s step, use func(*leasehold.CountDownLatch) (any, error)) (string, error) {
	latch, err := r.client(s).CountDownLatch(s.Lock, int64(*s.Latch), 0)
	if err != nil {
		return "", err
	}
	result, err := use(latch)
	return fmt.Sprint(result), err
}

func observe[T any](ctx context.Context, watch func(context.Context) iter.Seq2[T, error], summarize func(T) string) chan string {
	summaries := make(chan string, 100)
	start(ctx, func(ctx context.Context) (string, error) {
		defer close(summaries)
		for event, err := range watch(ctx) {
			if err == nil {
				summaries <- summarize(event)
			}
		}
		return "", nil
	})
	return summaries
}

// awaitObserved skips the changes that the scenario does not name, such as a moment without a leader.
func (r *runner) awaitObserved(who, want string) (string, error) {
	for summary := range r.observed[who] {
		if summary == want {
			return noResult, nil
		}
	}
	return "", fmt.Errorf("%q was not observed", want)
}

func (r *runner) expectedLeader(s step) string {
	return summarizeLeader(&leasehold.Leader{FencingToken: r.token(s.Holder), Value: []byte(or(s.Value, ""))})
}

func summarizeLeader(leader *leasehold.Leader) string {
	found := or(leader, leasehold.Leader{})
	return fmt.Sprintf("%d %s", found.FencingToken, found.Value)
}

func summarizeInstances(instances []leasehold.ServiceInstance) string {
	var summaries []string
	for _, instance := range instances {
		summaries = append(summaries, instance.ID+"="+instance.Get("value"))
	}
	return strings.Join(summaries, ",")
}

// performRecipe performs a step of a recipe that keeps no state in the runner.
func performRecipe(ctx context.Context, client *leasehold.Client, s step) (string, error) {
	switch s.Do {
	case "rate", "peek", "reset":
		return limitRate(ctx, client, s)
	case "run_once":
		return runOnce(ctx, client, s)
	case "last_run":
		run, err := client.LastRun(ctx, s.Lock)
		if errors.Is(err, leasehold.ErrNotFound) {
			return "none", nil
		}
		return string(run.Status), err
	case "schedule":
		return "ok", schedule(ctx, client, s)
	case "cached", "write_through", "invalidate":
		return useCache(ctx, client, s)
	case "saga", "recover":
		return runSaga(ctx, client, s)
	}
	return "", errors.New("unknown step")
}

func limitRate(ctx context.Context, client *leasehold.Client, s step) (string, error) {
	rate := leasehold.Rate{Limit: int64(s.Capacity), Window: s.Period.duration(), Algorithm: leasehold.RateAlgorithm(s.Algorithm)}
	limiter, err := client.RateLimiter(s.Lock, rate)
	if err != nil {
		return "", err
	}
	take := limiter.TryAcquire
	switch {
	case s.Do == "reset":
		return "ok", limiter.Reset(ctx)
	case s.Do == "peek":
		take = limiter.Peek
	case s.Wait != nil:
		take = limiter.Acquire
	}
	ctx, cancel := s.within(ctx)
	defer cancel()
	decision, err := take(ctx, int64(or(s.Count, 1)))
	if errors.Is(err, leasehold.ErrRateLimited) {
		return "denied", nil
	}
	return fmt.Sprint(decision.Remaining), err
}

func runOnce(ctx context.Context, client *leasehold.Client, s step) (string, error) {
	ran, err := client.RunOnce(ctx, s.Lock, s.Period.duration(), func(ctx context.Context, _ leasehold.Tick) error {
		if s.Function != "takes_own_lock" {
			return s.failIfNoted()
		}
		return client.WithLock(ctx, "other", func(ctx context.Context, _ *leasehold.Lease) error {
			return client.WithLock(ctx, s.Lock, nothing)
		})
	})
	if !ran {
		return "skipped", err
	}
	return "ran", err
}

func schedule(ctx context.Context, client *leasehold.Client, s step) error {
	job, err := client.Scheduled(s.Lock, leasehold.Schedule{Cron: s.Cron, Every: s.Period.duration()})
	if err != nil {
		return err
	}
	calls := 0
	return job.Run(ctx, func(ctx context.Context, _ leasehold.Tick) error {
		if calls++; calls < *s.Count {
			return s.failIfNoted()
		}
		if s.Function == "cancels" {
			job.Cancel()
			<-ctx.Done()
			return ctx.Err()
		}
		job.Stop()
		time.Sleep(50 * time.Millisecond)
		return errors.Join(ctx.Err(), s.failIfNoted())
	})
}

func useCache(ctx context.Context, client *leasehold.Client, s step) (string, error) {
	cache, err := leasehold.NewCache[string](client, s.Lock, leasehold.CacheConfig{TTL: time.Hour, Codec: &stepCodec{step: s}})
	if err != nil {
		return "", err
	}
	if s.Do == "invalidate" {
		return "ok", cache.Invalidate(ctx, "k")
	}
	use := cache.GetOrCompute
	if s.Do == "write_through" {
		use = cache.WriteThrough
	}
	value, err := use(ctx, "k", func(ctx context.Context) (string, error) {
		switch {
		case s.Function == "takes_own_lock":
			return cache.GetOrCompute(ctx, "k", func(context.Context) (string, error) { return "", nil })
		case s.Value == nil && s.Note == "":
			return "", leasehold.ErrAbsent
		}
		return or(s.Value, ""), s.failIfNoted()
	})
	if errors.Is(err, leasehold.ErrAbsent) {
		return "absent", nil
	}
	return value, err
}

func runSaga(ctx context.Context, client *leasehold.Client, s step) (string, error) {
	var calls []string
	config := leasehold.SagaConfig[string]{Codec: &stepCodec{step: s, isCheckingInput: s.Do == "saga"}}
	for _, name := range s.Locks {
		config.Steps = append(config.Steps, sagaStep(client, s, name, &calls))
	}
	saga, err := leasehold.NewSaga(client, s.Lock, config)
	if err != nil {
		return "", err
	}
	statuses := make([]leasehold.SagaStatus, 1)
	if s.Do == "recover" {
		statuses, err = saga.Recover(ctx)
	} else {
		statuses[0], err = saga.Run(ctx, s.Who, "old")
	}
	if errors.Is(err, leasehold.ErrSagaCompensated) || errors.Is(err, leasehold.ErrSagaFailed) {
		err = nil
	}
	for _, status := range statuses {
		calls = append(calls, string(status.State))
	}
	return strings.Join(calls, ","), err
}

func sagaStep(client *leasehold.Client, s step, name string, calls *[]string) leasehold.SagaStep[string] {
	step := leasehold.SagaStep[string]{Name: name, Locks: func(string) []string { return []string{name} }}
	if s.Function == "late" {
		step.Timeout = 2 * time.Second
	}
	step.Action = func(ctx context.Context, _ *leasehold.SagaAttempt[string]) (any, error) {
		if s.Function == "late" {
			<-ctx.Done()
			time.Sleep(50 * time.Millisecond)
		}
		*calls = append(*calls, name)
		switch {
		case name == s.Note:
			return nil, leasehold.Permanent(errors.New("declined"))
		case s.Function == "takes_own_lock":
			return "new", client.WithLock(ctx, name, nothing)
		}
		return "new", nil
	}
	step.Compensate = func(context.Context, *leasehold.SagaAttempt[string]) error {
		*calls = append(*calls, "undo "+name)
		return nil
	}
	return step
}

type stepCodec struct {
	step            step
	isCheckingInput bool
}

func (c *stepCodec) Marshal(value any) ([]byte, error) {
	if c.step.Function == "unencodable" && value == "new" {
		return nil, errStep
	}
	return json.Marshal(value)
}

func (c *stepCodec) Unmarshal(data []byte, pointer any) error {
	defer func() { c.isCheckingInput = false }()
	if c.step.Function == "undecodable" && !c.isCheckingInput && string(data) == `"old"` {
		return errStep
	}
	return json.Unmarshal(data, pointer)
}
