package leasehold

import (
	"cmp"
	"context"
	"log/slog"
	"sync/atomic"

	"leasehold/internal/native"
)

var customLogger atomic.Pointer[slog.Logger]

// SetLogger sets the logger for all clients of the process. The default, and nil, is [slog.Default].
//
// A lost lease and a problem of which no caller is told are warnings. A fault that was handled is information,
// which the default logger gets at the debug level, so that a healthy program prints nothing.
func SetLogger(logger *slog.Logger) { customLogger.Store(logger) }

func logger() *slog.Logger { return cmp.Or(customLogger.Load(), slog.Default()) }

var logLevels = map[logLevel]slog.Level{
	logLevelDebug: slog.LevelDebug,
	logLevelInfo:  slog.LevelInfo,
	logLevelWarn:  slog.LevelWarn,
	logLevelError: slog.LevelError,
}

func levelOf(event logEvent) slog.Level {
	if event.Level == logLevelInfo && customLogger.Load() == nil {
		return slog.LevelDebug
	}
	return logLevels[event.Level]
}

func forwardLogs(root *native.Handle) error {
	subscription, err := subscribe(root, msgLogs{})
	if err != nil {
		return err
	}
	go func() {
		ctx := context.Background()
		for event := range events[logEvent](ctx, subscription, nil) {
			logger().Log(ctx, levelOf(event), "leasehold: "+event.Message)
		}
	}()
	return nil
}
