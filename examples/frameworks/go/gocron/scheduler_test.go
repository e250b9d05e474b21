package scheduler

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/go-co-op/gocron/v2"
	"github.com/google/uuid"

	"leasehold"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// finished is a monitor that receives the status of each run, including a skipped one.
type finished chan gocron.JobStatus

func (f finished) IncrementJob(_ uuid.UUID, _ string, _ []string, status gocron.JobStatus) {
	f <- status
}
func (f finished) RecordJobTiming(time.Time, time.Time, uuid.UUID, string, []string) {}

// tick starts a host's scheduler, lets it try the job once, and reports whether the job has run.
func tick(t *testing.T, option gocron.SchedulerOption) bool {
	var hasRun atomic.Bool
	statuses := make(finished, 1)
	host := must(gocron.NewScheduler(option, gocron.WithMonitor(statuses)))
	task := gocron.NewTask(func() { hasRun.Store(true) })
	must(host.NewJob(gocron.DurationJob(time.Hour), task, gocron.WithName("report"), gocron.WithStartAt(gocron.WithStartImmediately())))
	host.Start()
	<-statuses
	if err := host.Shutdown(); err != nil {
		t.Fatal(err)
	}
	return hasRun.Load()
}

func TestLateHostSkipsTheRun(t *testing.T) {
	store := must(leasehold.NewTestStore())
	host := func() gocron.SchedulerOption {
		return gocron.WithDistributedLocker(Locker{must(store.Client()), []leasehold.Option{leasehold.MinHold(10 * time.Second)}})
	}
	if !tick(t, host()) || tick(t, host()) {
		t.Fatal("only the first host should run the job")
	}
	if store.Advance(time.Minute) != nil || !tick(t, host()) {
		t.Fatal("the next tick should run")
	}
}

func TestAnotherHostTakesOverFromTheLeader(t *testing.T) {
	store := must(leasehold.NewTestStore())
	a := &Elector{Election: must(store.Client()).Election("scheduler")}
	b := &Elector{Election: must(store.Client()).Election("scheduler")}
	runs := func(elector *Elector) bool { return tick(t, gocron.WithDistributedElector(elector)) }
	if !runs(a) || runs(b) || !runs(a) {
		t.Fatal("only the leader should run the job")
	}
	must(store.Lose("scheduler"))
	if !runs(b) || runs(a) {
		t.Fatal("a leader that has lost its lease should stop")
	}
	if b.Resign() != nil || !runs(a) {
		t.Fatal("a host should take over after a resignation")
	}
}
