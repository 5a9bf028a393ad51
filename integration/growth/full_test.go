//go:build integration

package growth

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/testkit"
)

var fill = flag.String("fill", "", `the kinds of state with which to fill a broker, separated by commas, or "all"`)

const (
	limitBytes = 256 << 20
	// writers is the number of concurrent clients, whose changes share commits.
	writers = 32
)

// Each kind of state is created on a broker of 256 MiB until it is refused. The broker must then answer every listing,
// restart, and let an operator delete it all.
func TestFullBroker(t *testing.T) {
	if *fill == "" {
		t.Skip("takes minutes for each kind: run make stored-state")
	}
	for _, kind := range slices.Sorted(maps.Keys(creators)) {
		if *fill == "all" || slices.Contains(strings.Split(*fill, ","), string(kind)) {
			t.Run(string(kind), func(t *testing.T) { testFullBroker(t, kind) })
		}
	}
}

func testFullBroker(t *testing.T, kind Kind) {
	options := harness.Options{Nodes: 1, RocketMQ: true}
	for name, value := range settings {
		options.Set = append(options.Set, name+"="+value)
	}
	hasGroup := false
	confine := func(c *harness.Cluster) { hasGroup = c.Nodes[0].Confine(limitBytes) }
	n := harness.StartForTest(t, options, confine).Nodes[0]
	survives := func() {
		// The resident size includes the controller's mapped log, which a control group reclaims instead of killing.
		if !hasGroup {
			n.CheckPeakForTest(t, limitBytes)
		} else if !n.Running() {
			t.Fatal("the broker has ended, want it to survive")
		}
	}
	connect := func() *client {
		c := newClient(t, addresses{n.KafkaAddr, n.HTTPAddr, n.GatewayAddr})
		c.width = basePartitions
		return c
	}
	until := func(what string, f func() error) {
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
		defer cancel()
		testkit.Must(t, harness.Until(ctx, 200*time.Millisecond, what, f))
	}
	k, began := creators[kind], time.Now()
	done := func(step string) {
		survives()
		t.Logf("%s after %v", step, time.Since(began).Round(time.Second))
	}
	testkit.Must(t, connect().prepare())

	// Fill the broker. A kind may reach a limit of its own before the memory is short.
	var mu sync.Mutex // guards made
	var made []string
	var next atomic.Int64
	count := writers
	if kind == Partitions { // Concurrent requests for one topic conflict.
		count = 1
	}
	create := func(c *client) (bool, error) {
		name := nameOf(kind, int(next.Add(1)))
		if err := k.create(c, name); err != nil {
			return false, err
		}
		mu.Lock()
		defer mu.Unlock()
		made = append(made, name)
		return true, nil
	}
	err := inParallel(count, connect, create)
	done(fmt.Sprintf("%d requests passed, and then came %.300q", len(made), err))
	if !k.namesTheCause(err) && !namesALimit(err) {
		t.Fatalf("creating %s ended with %v, want a refusal that names its cause", kind, err)
	}
	if k.codeOnly {
		c := connect()
		until("the status names the cause", func() error {
			detail, err := c.stateFull()
			if err == nil {
				t.Log(detail)
			}
			return err
		})
	}

	// Every other request for this kind is refused too. It may first use what the large objects have left.
	c := connect()
	for _, request := range othersOf(kind) {
		other, passed := others[request], 0
		for err = nil; err == nil; passed++ {
			err = other.create(c, nameOf("other", int(next.Add(1))))
		}
		done(fmt.Sprintf("%s passed %d times, and was refused", request, passed-1))
		if !other.namesTheCause(err) && !namesALimit(err) {
			t.Errorf("%s ended with %v, want a refusal that names its cause", request, err)
		}
	}

	// The full broker serves new clients, also after a restart.
	connect().listAll()
	done("listed")
	testkit.Must(t, n.Stop())
	testkit.Must(t, n.Start())
	until("the broker is ready", func() error { return n.WaitReady(t.Context()) })
	connect().listAll()
	done("restarted and listed")
	if k.remove == nil {
		return
	}

	// Deleting makes room.
	if k.removesAll {
		made = made[:1]
	}
	next.Store(-1)
	testkit.Must(t, inParallel(writers, connect, func(c *client) (bool, error) {
		if i := int(next.Add(1)); i < len(made) {
			return true, k.remove(c, made[i])
		}
		return false, nil
	}))
	c = connect()
	until("there is room again", func() error { return k.create(c, nameOf(kind, -1)) })
	done("deleted")
}

// namesALimit reports whether an error is the refusal by a limit other than the memory.
func namesALimit(err error) bool {
	return strings.Contains(err.Error(), "limit") || strings.Contains(err.Error(), "at most")
}

// inParallel has each of several clients repeat a step until that returns false or fails. It returns the first error.
func inParallel(clients int, connect func() *client, step func(*client) (more bool, _ error)) error {
	var wg sync.WaitGroup
	errs := make([]error, clients)
	for i := range clients {
		c := connect()
		wg.Go(func() {
			for more := true; more && errs[i] == nil; {
				more, errs[i] = step(c)
			}
		})
	}
	wg.Wait()
	return cmp.Or(errs...)
}
