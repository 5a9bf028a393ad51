//go:build integration

package rules

import (
	"net/http"
	"testing"

	"github.com/balsa-broker/balsa/internal/retry"
)

// The cleaner would delete a message without a key, so the broker must not move one into a compacted topic either.
func TestKeylessMessageWaitsForCompactedTarget(t *testing.T) {
	t.Parallel()
	b := startBroker(t, 1)

	deadLetters := func(strategy string) func(string) object {
		return func(target string) object {
			return object{
				"x-queue-type": "quorum", "x-overflow": "reject-publish", "x-message-ttl": 1,
				"x-dead-letter-exchange": "", "x-dead-letter-routing-key": target, "x-dead-letter-strategy": strategy,
			}
		}
	}
	forwards := func(target string) object { return object{"x-forward-exchange": "", "x-forward-routing-key": target} }

	for _, route := range []struct {
		name      string
		arguments func(target string) object
		redrive   bool
	}{
		{"dead-lettered at most once", deadLetters("at-most-once"), false},
		{"dead-lettered at least once", deadLetters("at-least-once"), false},
		{"forwarded", forwards, false},
		{"redriven", func(string) object { return object{} }, true},
	} {
		t.Run(route.name, func(t *testing.T) {
			t.Parallel()
			c := &cell{T: t, broker: b, frontEnd: amqp}
			target := c.topic(1, "cleanup.policy=compact")
			from := c.declare(route.arguments(target.name))
			move := func() {
				if route.redrive {
					path := queuePath(from.name) + "/redrive"
					c.must(c.api(root, http.MethodPost, path, object{"to": target.name}, nil))
				}
			}

			// Give the broker time to move the message, which it must not do.
			c.publish(root, from, message{body: "keyless"})
			move()
			c.must(retry.Sleep(t.Context(), c.patience()))
			c.expectStored(target)

			// The message can arrive now only if its source has kept it.
			c.must(c.balsa(t.Context(), "topic", "alter", target.name, "-c", "cleanup.policy=delete"))
			move()
			c.expectStored(target, "keyless")
		})
	}
}
