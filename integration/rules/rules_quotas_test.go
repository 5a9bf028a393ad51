//go:build integration

package rules

import (
	"errors"
	"fmt"
	"net/http"
	"strings"
)

// The quotas are so low that exceeding one costs a pause of many minutes, so no check measures a rate.
const (
	// bytesPerSecond allows a small message in the window, but not the message bulky.
	bytesPerSecond = 10
	// changesPerSecond allows two partitions in the window, but not three.
	changesPerSecond = 2.5 / quotaSeconds
	// bulkyMessages is more than may pass a byte quota, which stops a client only after it is exceeded.
	bulkyMessages = 4
)

var bulky = message{body: strings.Repeat("x", 4*bytesPerSecond*quotaSeconds)}

func (c *cell) userWithQuota(quota string, value float64) login {
	user := ordinaryUser(c)
	c.must(c.balsa(c.Context(), "quota", "set", fmt.Sprint(quota, "=", value), "--user", user.name))
	return user
}

// throttled reports whether a quota delays or refuses an operation.
func (c *cell) throttled(what string, operation func() error) bool {
	c.Helper()
	err := within(c.patience(), operation)
	if err != nil && !errors.Is(err, errNoAnswer) && !errors.Is(err, errOverQuota) {
		c.Fatalf("%s: %v, want success, a delay or a refusal because of the quota", what, err)
	}
	return err != nil
}

func producerQuota(c *cell) {
	d := topic(c)
	send := c.activeSender(c.userWithQuota("producer_byte_rate", bytesPerSecond), d)

	for range bulkyMessages {
		if c.throttled("sending", send.of(bulky)) {
			break
		}
	}
	if got := len(c.stored(d)) - 1; got >= bulkyMessages {
		c.Fatalf("all %d messages above the quota are stored, want the sender to be stopped", got)
	}
}

func consumerQuota(create kind) check {
	return func(c *cell) {
		d := create(c)
		receive := c.activeReader(c.userWithQuota("consumer_byte_rate", bytesPerSecond), d)

		// The messages are stored one by one, because a single batch may exceed the quota.
		for range bulkyMessages {
			c.store(d, 0, bulky.body)
			if c.throttled("receiving", receive.discard) {
				return
			}
		}
		c.Fatalf("all %d messages above the quota were delivered, want the reader to be stopped", bulkyMessages)
	}
}

func declarationQuota(c *cell) {
	m := c.manager(c.userWithQuota("controller_mutation_rate", changesPerSecond))

	first := uniqueName("first")
	c.succeeds("declaring one partition", func() error { return m.declare(first, 1) })
	c.expectExists(first, true)

	// The second destination exceeds the quota only if each of its partitions counts.
	last := uniqueName("over-quota")
	if !c.throttled("declaring three partitions", func() error { return m.declare(uniqueName("wide"), 3) }) {
		c.throttled("declaring above the quota", func() error { return m.declare(last, 1) })
	}
	c.expectExists(last, false)
}

// Applications declare what they need at every start, which must not use up the quota.
func repeatedDeclarationIsFree(c *cell) {
	m := c.manager(c.userWithQuota("controller_mutation_rate", changesPerSecond))
	repeated := uniqueName("repeated")
	for range 5 {
		c.succeeds("repeating a declaration", func() error { return m.declare(repeated, 1) })
	}

	next := uniqueName("next")
	c.succeeds("declaring a second partition", func() error { return m.declare(next, 1) })
	c.expectExists(next, true)
}

func deletionQuota(c *cell) {
	first := queue(c)
	wide := c.declare(object{"x-partitions": 3})
	last := queue(c)
	m := c.manager(c.userWithQuota("controller_mutation_rate", changesPerSecond))

	c.succeeds("deleting one partition", m.deletion(first, always))
	c.expectExists(first.name, false)

	if !c.throttled("deleting three partitions", m.deletion(wide, always)) {
		c.throttled("deleting above the quota", m.deletion(last, always))
	}
	c.expectExists(last.name, true)
}

// unstoredMessageUses checks that a message counts in a pool of the memory budget until it is stored.
func unstoredMessageUses(pool string) check {
	return func(c *cell) {
		follower := c.cluster.Nodes[2]
		d := named(uniqueName("replicated"))
		c.create(d, [][]int32{{int32(c.node.ID), int32(follower.ID)}})
		send := c.activeSender(ordinaryUser(c), d)
		large := message{body: strings.Repeat("x", 500_000)}

		// The metric covers the whole broker, so only one cell at a time sends a large message.
		c.outage.brief.Lock()
		defer c.outage.brief.Unlock()
		counted := func() bool { return c.usedBytes(pool) >= len(large.body) }
		c.until("the pool "+pool+" has no large message", func() bool { return !counted() })

		// Without its follower, the topic cannot store anything.
		c.must(follower.Pause())
		defer follower.Resume()
		result := make(chan error, 1)
		go func() { result <- send(large) }()
		c.until("the pool "+pool+" counts the unstored message", func() bool { return counted() || len(result) > 0 })
		if len(result) > 0 {
			c.Fatalf("sending has ended with the error %v, want it to wait for the follower", <-result)
		}

		c.must(follower.Resume())
		c.succeeds("sending", func() error { return <-result })
		c.until("the pool "+pool+" releases the stored message", func() bool { return !counted() })
	}
}

func (c *cell) usedBytes(pool string) int {
	metrics, err := c.request(c.Context(), root, http.MethodGet, c.node.HTTPAddr+"/metrics", nil)
	c.must(err)
	_, rest, _ := strings.Cut(string(metrics), fmt.Sprintf("balsa_memory_used_bytes{pool=%q} ", pool))
	var used float64
	_, err = fmt.Sscan(rest, &used)
	c.must(err)
	return int(used)
}
