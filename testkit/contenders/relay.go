// `test-relay URL STEPS LAST WHO` behaves like relay.py.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"strconv"

	"leasehold"
)

type attempt = leasehold.SagaAttempt[string]

func main() {
	count, _ := strconv.Atoi(os.Args[2])
	last, _ := strconv.Atoi(os.Args[3])
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	var config leasehold.SagaConfig[string]
	for index := range count {
		action := func(ctx context.Context, a *attempt) (any, error) {
			if index > last {
				cancel()
				return nil, ctx.Err()
			}
			return act(index, a)
		}
		config.Steps = append(config.Steps, leasehold.SagaStep[string]{Name: strconv.Itoa(index), Action: action})
	}
	if err := run(ctx, config); err != nil && !errors.Is(err, context.Canceled) {
		log.Fatal(err)
	}
}

func run(ctx context.Context, config leasehold.SagaConfig[string]) error {
	client, err := leasehold.Connect(os.Args[1])
	if err != nil {
		return err
	}
	defer client.Close()
	saga, err := leasehold.NewSaga(client, "relay", config)
	if err == nil {
		_, err = saga.Run(ctx, "1", "baton")
	}
	return err
}

func act(index int, a *attempt) (any, error) {
	line := []any{a.Step, a.Input}
	for earlier := range index {
		result := "-"
		if err := a.Result(strconv.Itoa(earlier), &result); err != nil && !errors.Is(err, leasehold.ErrNotFound) {
			return nil, err
		}
		line = append(line, result)
	}
	fmt.Println(line...)
	if index%2 == 0 {
		return nil, nil
	}
	return os.Args[4], nil
}
