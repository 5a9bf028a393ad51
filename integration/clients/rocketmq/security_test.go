package rocketmq

import (
	"testing"

	"github.com/apache/rocketmq-client-go/v2/consumer"
	"github.com/apache/rocketmq-client-go/v2/primitive"
	"github.com/apache/rocketmq-client-go/v2/producer"
)

// This test must not run in parallel with others. The Go client stores WithTls in one variable for the whole process, so
// the clients of other tests would open their next connections with TLS, and this test's clients without it.
func TestSignaturesAndPermissionsHold(t *testing.T) {
	c := startSecure(t)
	c.createTopics(t, 1, "orders", "salaries")
	c.command(t, "acl", "allow", user, "--producer", "--consumer", "--topic", "orders", "--group", "packing")
	c.command(t, "acl", "allow", user, "describe", "--topic", "salaries")
	valid := primitive.Credentials{AccessKey: user, SecretKey: secret}

	for name, attempt := range map[string]struct {
		topic       string
		credentials primitive.Credentials
	}{
		"no signature":    {"orders", primitive.Credentials{}},
		"a wrong secret":  {"orders", primitive.Credentials{AccessKey: user, SecretKey: "wrong"}},
		"an unknown user": {"orders", primitive.Credentials{AccessKey: "nobody", SecretKey: secret}},
		"no permission":   {"salaries", valid},
	} {
		p := c.producer(t, producer.WithCredentials(attempt.credentials), producer.WithRetry(0))
		if result, err := p.SendSync(deadline(t), message(attempt.topic, name)); err == nil {
			t.Errorf("a send with %s returned %v", name, result)
		}
	}

	if offset := send(t, c.producer(t, producer.WithCredentials(valid)), message("orders", "signed")).QueueOffset; offset != 0 {
		t.Errorf("%d refused messages were stored", offset)
	}
	var in inbox
	c.consume(t, "packing", "orders", "", in.handle, consumer.WithCredentials(valid))
	in.expect(t, "signed")
}
