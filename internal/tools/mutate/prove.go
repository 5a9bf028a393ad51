package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// prove tries removals, and prints each result. It tries several at once, because many tests notice
// a removal by waiting in vain.
func prove(ctx context.Context, root string, selected []removal, parallel int, timeout time.Duration) error {
	if len(selected) == 0 {
		return errors.New("no removal is selected")
	}
	baselines := map[string]func() error{} // the results of tests without any removal
	builds := map[string]lazyBuild{}
	slots := make(chan struct{}, max(parallel, 1))
	var running sync.WaitGroup
	var bad atomic.Int32
	for i := range selected {
		r := &selected[i]
		if builds[r.pkg] == nil {
			builds[r.pkg] = sync.OnceValues(func() (*testBuild, error) { return compileTests(ctx, root, r.pkg) })
		}
		build, key := builds[r.pkg], r.pkg+" "+r.run
		if baselines[key] == nil {
			baselines[key] = sync.OnceValue(func() error { return passes(ctx, build, r, timeout) })
		}
		baseline := baselines[key]
		slots <- struct{}{}
		running.Go(func() {
			defer func() { <-slots }()
			var failed []string
			err := baseline()
			if err == nil {
				failed, err = without(ctx, build, r, timeout)
			}
			if err == nil && len(failed) == 0 {
				err = errors.New("no test fails without it")
			}
			if err != nil {
				bad.Add(1)
				fmt.Fprintf(os.Stdout, "BAD  rule %s: %s (%s): %v\n", r.rule, r.what, r.where, err)
			} else {
				fmt.Fprintf(os.Stdout, "ok   rule %s: %s: %s\n", r.rule, r.what, strings.Join(failed, " "))
			}
		})
	}
	running.Wait()
	if bad.Load() > 0 {
		return fmt.Errorf("%d of %d removals are not noticed", bad.Load(), len(selected))
	}
	return nil
}

// lazyBuild compiles the tests of a package at its first call.
type lazyBuild func() (*testBuild, error)

// passes returns an error unless the tests of a removal pass with the rule in place.
func passes(ctx context.Context, build lazyBuild, r *removal, timeout time.Duration) error {
	b, err := build()
	if err != nil {
		return err
	}
	failed, err := runTests(ctx, b, r, nil, timeout)
	if len(failed) > 0 {
		return fmt.Errorf("fails with the rule in place: %s", strings.Join(failed, " "))
	}
	return err
}

// without runs the tests on the mutated source and returns those that fail.
func without(ctx context.Context, build lazyBuild, r *removal, timeout time.Duration) ([]string, error) {
	b, err := build()
	if err != nil {
		return nil, err
	}
	change, err := r.mutate(b.root)
	if err != nil {
		return nil, err
	}
	return runTests(ctx, b, r, &change, timeout)
}
