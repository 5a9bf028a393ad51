package bystander

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"sync/atomic"
	"time"

	rabbit "github.com/rabbitmq/amqp091-go"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/retry"
)

// This file has the troubles that use as much CPU time or disk bandwidth as they get.

// awaitCount waits until a trouble has done its work a number of times.
func (c *clients) awaitCount(what string, count *atomic.Int64, least int) error {
	return harness.Until(c.ctx, 20*time.Millisecond, "wait for "+what, func() error {
		if n := count.Load(); n < int64(least) {
			return fmt.Errorf("there are %d of %d", n, least)
		}
		return nil
	})
}

// flood has four publishers for each protocol that send as fast as they can, to a topic and a queue without consumers.
func flood(sizeBytes int) planner {
	return func(s *Scenario, name string, protocols []Protocol) plan {
		toTopic := s.plan(destination{name: name + "-topic", kind: topic, partitions: 3})
		var toQueue *destination
		if slices.ContainsFunc(protocols, Protocol.hasQueues) {
			toQueue = s.plan(destination{
				name: name + "-queue", arguments: rabbit.Table{"x-max-length-bytes": retentionBytes},
				hasPort: slices.Contains(protocols, ZeroMQ),
			})
		}

		return plan{begin: func(c *clients) (ending, error) {
			count := 4 * len(protocols)
			t, err := c.publish(count, func(i int) publisher {
				p := publisher{protocols[i%len(protocols)], toTopic, noise()[:sizeBytes]}
				if p.protocol.hasQueues() {
					p.to = toQueue
				}
				return p
			})
			if err != nil {
				return ending{}, err
			}
			return ending{}, c.awaitCount("stored messages", &t.stored, count)
		}}
	}
}

// expensiveCompression has many producers of uncompressed records, which the broker compresses with zstd at level 12.
func expensiveCompression(s *Scenario, name string, _ []Protocol) plan {
	settings := map[string]string{"compression.type": "zstd", "compression.zstd.level": "12"}
	d := s.plan(destination{name: name, kind: topic, settings: settings})
	body := logLines(300_000)

	return plan{begin: func(c *clients) (ending, error) {
		// Each producer waits for its record, so that the work ends soon after the trouble.
		var stored atomic.Int64
		count := s.scaled(12)
		for range count {
			send, err := c.sender(Kafka, d)
			if err != nil {
				return ending{}, err
			}
			c.run(func() error {
				for {
					outcome, err := send(body)
					if err = errors.Join(err, outcome()); err != nil {
						return err
					}
					stored.Add(1)
				}
			})
		}
		return ending{}, c.awaitCount("stored records", &stored, count)
	}}
}

// largePeeks has operators who keep asking for 100 messages of 900 kB from a queue with 32 partitions.
func largePeeks(s *Scenario, name string, _ []Protocol) plan {
	const messages, sizeBytes = 100, 900_000
	d := s.plan(destination{name: name, partitions: 32, replicas: []broker{gateway}})
	url := fmt.Sprintf("http://%s/api/queues/%%2F/%s/peek?count=%d", s.product.gateway().HTTPAddr, name, messages)

	fill := func(c *clients) error { return c.fill(d, messages-int(d.written), sizeBytes) }

	return plan{prepare: fill, begin: func(c *clients) (ending, error) {
		var answered atomic.Int64
		operators := s.scaled(2)
		for range operators {
			c.run(func() error {
				for {
					if err := c.peek(url, &answered); err != nil {
						return err
					}
				}
			})
		}
		return ending{}, c.awaitCount("responses", &answered, operators)
	}}
}

// peek sends one request. The broker may answer that it is busy.
func (c *clients) peek(url string, answered *atomic.Int64) error {
	request, err := http.NewRequestWithContext(c.ctx, http.MethodGet, url, nil)
	if err != nil {
		return err
	}
	request.SetBasicAuth("guest", "guest")
	response, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(request)
	if err != nil {
		return fmt.Errorf("GET %s: %w", url, err)
	}
	defer response.Body.Close()

	switch response.StatusCode {
	case http.StatusOK:
		_, err := io.Copy(io.Discard, response.Body)
		answered.Add(1)
		return err
	case http.StatusServiceUnavailable, http.StatusTooManyRequests:
		return retry.Sleep(c.ctx, retryPause)
	}
	reason, _ := io.ReadAll(io.LimitReader(response.Body, 1000))
	return fmt.Errorf("GET %s returned %s instead of messages: %s", url, response.Status, reason)
}
