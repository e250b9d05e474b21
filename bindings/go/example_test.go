package leasehold_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"time"

	"leasehold"
)

func ExampleClient_WithLock() {
	client, err := leasehold.Connect("memory://invoices") // or "redis://localhost"
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()

	err = client.WithLock(context.Background(), "invoice:42", func(ctx context.Context, lease *leasehold.Lease) error {
		// Pass ctx to the work, and lease.FencingToken() to what it writes to.
		fmt.Println("holding", lease.Name())
		return nil
	}, leasehold.TTL(30*time.Second), leasehold.Wait(5*time.Second))
	fmt.Println(err)
	// Output:
	// holding invoice:42
	// <nil>
}

// newClient returns the client of an empty store, for the examples.
func newClient() *leasehold.Client { return must(leasehold.Connect(memoryURL())) }

func ExampleLock_TryAcquire() {
	ctx, lock := context.Background(), newClient().Lock("report")

	lease, err := lock.TryAcquire(ctx)
	if err != nil {
		log.Fatal(err)
	}
	defer lease.Release()

	if _, err := lock.TryAcquire(ctx); errors.Is(err, leasehold.ErrBusy) {
		fmt.Println("busy")
	}
	// Output: busy
}

func ExampleSemaphore() {
	ctx, exports := context.Background(), newClient().Semaphore("exports", 10)

	_ = exports.Permits(8).With(ctx, func(ctx context.Context, _ *leasehold.Lease) error {
		_, err := exports.Permits(3).TryAcquire(ctx)
		fmt.Println(err)
		return nil
	})
	// Output: leasehold: the lock is busy
}

func ExampleClient_WithLocks() {
	ctx, client := context.Background(), newClient()

	locks := []*leasehold.Lock{client.Lock("account:1"), client.RWLock("rates").Read()}
	_ = client.WithLocks(ctx, locks, func(ctx context.Context, leases *leasehold.MultiLease) error {
		for _, lease := range leases.Leases() {
			fmt.Println(lease.Name(), lease.Mode())
		}
		return nil
	})
	// Output:
	// account:1 exclusive
	// rates shared
}

func ExampleElection() {
	ctx, election := context.Background(), newClient().Election("scheduler")

	_ = election.With(ctx, []byte("10.0.0.7:8080"), func(ctx context.Context, _ *leasehold.Leadership) error {
		// Other processes follow the leader like this.
		for leader, err := range election.Observe(ctx) {
			if err != nil {
				return err
			}
			if leader != nil {
				fmt.Printf("%s leads\n", leader.Value)
				break
			}
		}
		return nil
	})
	// Output: 10.0.0.7:8080 leads
}

func ExampleJob() {
	job, err := newClient().Scheduled("report", leasehold.Schedule{Every: time.Second})
	if err != nil {
		log.Fatal(err)
	}
	_ = job.Run(context.Background(), func(ctx context.Context, tick leasehold.Tick) error {
		fmt.Println("one process runs this tick")
		job.Stop()
		return nil
	})
	// Output: one process runs this tick
}

func ExampleRateLimiter() {
	limiter, err := newClient().RateLimiter("login:ada", leasehold.Rate{Limit: 2, Window: time.Hour})
	if err != nil {
		log.Fatal(err)
	}
	for range 3 {
		decision, err := limiter.TryAcquire(context.Background(), 1)
		fmt.Println(decision.Remaining, err)
	}
	// Output:
	// 1 <nil>
	// 0 <nil>
	// 0 leasehold: the rate limit is exceeded
}

func ExampleCache() {
	type User struct{ Name string }
	users, err := leasehold.NewCache[User](newClient(), "users", leasehold.CacheConfig{TTL: 5 * time.Minute})
	if err != nil {
		log.Fatal(err)
	}
	for range 2 {
		fmt.Println(users.GetOrCompute(context.Background(), "42", func(context.Context) (User, error) {
			fmt.Println("loading")
			return User{Name: "Ada"}, nil
		}))
	}
	// Output:
	// loading
	// {Ada} <nil>
	// {Ada} <nil>
}

func ExampleSaga() {
	type Order struct{ Item string }
	type Attempt = leasehold.SagaAttempt[Order]
	saga, err := leasehold.NewSaga(newClient(), "order", leasehold.SagaConfig[Order]{Steps: []leasehold.SagaStep[Order]{{
		Name:   "reserve",
		Locks:  func(order Order) []string { return []string{"stock:" + order.Item} },
		Action: func(context.Context, *Attempt) (any, error) { return "shelf 7", nil },
		Compensate: func(_ context.Context, attempt *Attempt) error {
			var shelf string
			err := attempt.Result("reserve", &shelf)
			fmt.Println("returning the", attempt.Input.Item, "to", shelf)
			return err
		},
	}, {
		Name:   "charge",
		Action: func(context.Context, *Attempt) (any, error) { return nil, leasehold.Permanent(errors.New("declined")) },
	}}})
	if err != nil {
		log.Fatal(err)
	}
	status, err := saga.Run(context.Background(), "order-1", Order{Item: "lamp"})
	if errors.Is(err, leasehold.ErrSagaCompensated) {
		fmt.Println("failed to", status.FailedStep)
	}
	// Output:
	// returning the lamp to shelf 7
	// failed to charge
}

func ExampleTestStore() {
	store, err := leasehold.NewTestStore()
	if err != nil {
		log.Fatal(err)
	}
	client, err := store.Client()
	if err != nil {
		log.Fatal(err)
	}
	err = client.WithLock(context.Background(), "import", func(ctx context.Context, _ *leasehold.Lease) error {
		_, _ = store.Lose("import")
		<-ctx.Done()
		return context.Cause(ctx)
	})
	fmt.Println(errors.Is(err, leasehold.ErrLockLost))
	// Output: true
}
