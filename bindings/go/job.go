package leasehold

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"leasehold/internal/native"
)

// MissedTicks is what a job does about ticks that passed while no process was up, or during an earlier run.
type MissedTicks string

// The values of MissedTicks.
const (
	// MissedSkip runs the most recent one if it is within the grace period. It is the default.
	MissedSkip MissedTicks = "skip"
	// MissedLatest runs the most recent one, however late it is.
	MissedLatest MissedTicks = "latest"
	// MissedAll runs all of them, in order.
	MissedAll MissedTicks = "all"
)

// Schedule says when a job runs. Set either Cron or Every. The zero value of the others stands for their default.
type Schedule struct {
	// Cron has five fields, six with leading seconds, or an alias such as "@daily".
	Cron string
	// Timezone is that of Cron: a name, an offset such as "+05:30", or a POSIX rule. The default is UTC.
	Timezone string
	// Every is the period between ticks, counted from the Unix epoch.
	Every time.Duration
	// Missed is the policy for missed ticks.
	Missed MissedTicks
	// Grace is how late a tick may start under [MissedSkip]. The default is a minute.
	Grace time.Duration
	// MaxRunTime is the time after which a run loses its lease. The default is unlimited.
	MaxRunTime time.Duration
	// TTL is that of a run's lease. The default is 30 s.
	TTL time.Duration
}

// Job is a schedule of which each tick starts in at most one process. Runs do not overlap.
type Job struct {
	handle *native.Handle
	name   string
}

// Tick is a tick of a job that this process has claimed.
type Tick struct {
	// ScheduledAt is the time of the tick, which identifies the run.
	ScheduledAt time.Time
	// Lease is that of the job's lock. The run's writes should carry its fencing token.
	Lease *Lease
}

// Scheduled returns a job, to which [Job.Run] adds the work.
func (c *Client) Scheduled(name string, s Schedule) (*Job, error) {
	handle, err := open(c.handle, msgOpenJob{
		Name: name, Cron: s.Cron, Timezone: s.Timezone, Every: optionalSeconds(s.Every), Missed: string(s.Missed),
		Grace: optionalSeconds(s.Grace), MaxRunTime: optionalSeconds(s.MaxRunTime), TTL: optionalSeconds(s.TTL),
	})
	if err != nil {
		return nil, err
	}
	return &Job{handle, name}, nil
}

// Run calls fn for each tick that this process claims. It returns nil when the job is stopped or the client
// is closed, and an error when ctx ends or the store fails permanently.
//
// The context of fn is also cancelled if its lease is lost. A run that fails is logged and recorded, and the
// schedule goes on, as it does after an outage.
func (j *Job) Run(ctx context.Context, fn func(context.Context, Tick) error) error {
	for {
		lease, err := acquire(ctx, j.handle, msgJobNextTick{})
		if errors.Is(err, ErrBusy) {
			return nil
		}
		if err != nil {
			return err
		}
		// The core has logged a loss.
		if err := runTick(ctx, lease, fn); err != nil && ctx.Err() == nil && lease.Err() == nil {
			logger().WarnContext(ctx, "leasehold: a run of a job failed", slog.String("name", j.name), slog.Any("error", err))
		}
	}
}

// Stop ends the schedule for good, without waiting. A run in progress finishes, and [Job.Run] returns after it.
func (j *Job) Stop() { infallible(j.handle, msgJobStop{}) }

// Cancel is like [Job.Stop], but cancels a run in progress. The lock stays held until the run has ended.
func (j *Job) Cancel() { infallible(j.handle, msgJobCancel{}) }

// RunOnce calls fn, unless the job is running or has started in the current period, and reports whether it did.
//
// Use it inside a scheduler that fires on every host. Periods are counted from the Unix epoch, and a run that
// fails or is cancelled still uses up its period. A loss is handled as in [Lock.With].
func (c *Client) RunOnce(ctx context.Context, name string, period time.Duration, fn func(context.Context, Tick) error) (bool, error) {
	handle, err := open(c.handle, msgOpenJob{Name: name, Every: seconds(period)})
	if err != nil {
		return false, err
	}
	lease, err := acquire(ctx, handle, msgJobTryTick{})
	if errors.Is(err, ErrBusy) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	return true, runTick(ctx, lease, fn)
}

// LastRun returns the most recent run of a job, or [ErrNotFound].
func (c *Client) LastRun(ctx context.Context, name string) (JobRun, error) {
	return found(call(ctx, c.handle, msgJobLastRun{Name: name}))
}

func runTick(ctx context.Context, lease *Lease, fn func(context.Context, Tick) error) error {
	return lease.runAndReport(ctx, func(ctx context.Context) (encoder, error) {
		scheduledAt, err := ask(context.Background(), lease, msgJobDescribeTick{})
		if err != nil {
			return nil, err
		}
		return noValue, fn(ctx, Tick{ScheduledAt: scheduledAt, Lease: lease})
	})
}
