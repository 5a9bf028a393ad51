package clitest

import (
	"strings"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cli/base"
)

func TestTopicCommandsKnowQueues(t *testing.T) {
	t.Parallel()
	c := commands{t, testBroker(t, nil)}
	c.must("vhost create shop")
	c.must("queue declare %DLQ%mails __own")
	c.must("queue declare cart --vhost shop")
	c.must("queue declare events --argument x-queue-type=stream")
	c.must("topic create orders -p 1")

	c.must("topic list", "queue %DLQ%mails; retention: until acknowledged", "shop.cart 1 1", "queue cart of virtual host shop;", "stream events orders")
	c.must("topic list %DLQ%mails -o json", `"queue": { "name": "%DLQ%mails", "vhost": "/"`)
	c.must("topic describe %DLQ%mails", "stores queue %DLQ%mails; retention: until acknowledged")
	c.must("top --interval 100ms", "%DLQ%mails 0", "cart (shop) 0")
	c.must("topic describe __own", "stores queue __own")
	c.must("topic describe cart --vhost shop", "topic shop.cart")
	c.fails("topic describe orders --vhost shop", base.ExitNotFound, "there is no queue orders in virtual host shop")
	c.must("topic delete orders --vhost shop --if-exists", "not there")

	c.feed("produce %DLQ%mails", "hello\n")
	c.must("consume %DLQ%mails", "hello")
	c.must("topic alter %DLQ%mails -c retention.ms=7d", "altered")
	c.must("config set retention.bytes=123456789 --topic %DLQ%mails -t orders")
	c.must("config describe retention.bytes --topic %DLQ%mails", "123456789")
	c.must("partition list %DLQ%mails", "-DLQ-mails-")
	c.must("partition describe %DLQ%mails:0", "-DLQ-mails-")
	c.must("partition elect-leader %DLQ%mails")
	c.must("partition reassign %DLQ%mails:0 --to 1 --dry-run")
	c.must("cluster plan --topic %DLQ%mails")
	c.must("txn find-hanging %DLQ%mails")
	c.must("topic empty %DLQ%mails --dry-run", "would be deleted")
	c.must("group reset-offsets audit --topic %DLQ%mails:0 --to-start --execute")
	c.must("group list -t %DLQ%mails", "audit")
}

func TestQueueNameNeverSelectsAnUnrelatedTopic(t *testing.T) {
	t.Parallel()
	c := commands{t, testBroker(t, nil)}
	c.must("topic create shop.orders shop-orders -p 1")
	for _, command := range []string{"topic delete", "topic empty", "topic describe"} {
		c.fails(command+" orders --vhost shop", base.ExitNotFound, "there is no virtual host shop")
	}
	c.fails("queue delete orders --vhost shop", base.ExitNotFound, "there is no queue orders in virtual host shop")
	c.must("topic delete orders --vhost shop --if-exists", "not there")

	c.must("vhost create shop")
	c.fails("topic delete orders --vhost shop --regex --yes", base.ExitUsage, "cannot be combined")
	c.must("topic describe orders --vhost shop", "topic shop.orders")
	c.must("topic list", "shop.orders", "shop-orders")

	c.must("queue declare __jobs")
	c.must("topic create __jobs -p 1")
	c.must("topic delete __jobs", "__jobs: deleted")
	c.must("topic describe __jobs", "stores queue __jobs")
}

func TestMissingTopicIsNamedAsSuch(t *testing.T) {
	t.Parallel()
	c := commands{t, testBroker(t, map[string]string{"auto.create.topics.enable": "false"})}
	for _, line := range []string{
		"topic describe nope", "topic list nope", "topic delete nope", "topic delete nope --dry-run", "topic empty nope --yes", "topic alter nope -p 2",
		"consume nope", "consume nope --group g", "consume nope --share-group g", "config describe --topic nope", "partition list nope",
		"group list --topic nope", "group reset-offsets g --topic nope --to-start",
	} {
		c.fails(line, base.ExitNotFound, "there is no such topic")
	}
}

func TestGroupsOfATopicAreListed(t *testing.T) {
	t.Parallel()
	c := commands{t, testBroker(t, nil)}
	c.must("topic create orders payments -p 2")
	c.must("group list --topic orders", "no group reads orders")
	c.produce("orders", 0, 3)
	c.produce("orders", 1, 2)
	c.produce("payments", 0, 7)
	c.must("group reset-offsets billing --topic orders --topic payments --to-start --execute")
	c.must("group reset-offsets other --topic payments --to-start --execute")
	c.must("consume orders --share-group workers")
	const want = "GROUP TYPE STATE MEMBERS LAG billing classic Empty 0 5 workers share Empty 0 0"
	if got := squeezed(c.must("group list --topic orders")); got != want {
		t.Errorf("got %s", got)
	}
	c.must("topic describe orders --groups", want)
	c.must("group list --topic orders --type share", "LAG workers")
}

func TestDelayedMessagesAreNotReady(t *testing.T) {
	t.Parallel()
	c := commands{t, testBroker(t, nil)}
	c.must("queue declare jobs")
	c.feed("publish --queue jobs", "now\n")
	c.feed("publish --queue jobs --delay 1h", "later\nlater\n")
	// The leader finds the delays after it has stored the messages.
	for deadline := time.Now().Add(time.Minute); !strings.Contains(squeezed(c.must("queue list")), "jobs classic 1 2 0"); {
		if time.Now().After(deadline) {
			t.Fatal(c.must("queue list"))
		}
	}
	c.must("queue describe jobs", "messages: 1 ready, 2 delayed, 0 unacknowledged")
	c.must("cluster status", "queues 1 ready messages 1 delayed 2 unacknowledged 0")
	c.must("vhost list", "/ 1 0")
	c.must("queue purge jobs --dry-run", "would be purged (3 messages)")
	c.must("queue purge jobs", "jobs: purged (3 messages)")
}

func TestPreviewsAndListsDescribeQueues(t *testing.T) {
	t.Parallel()
	c := commands{t, testBroker(t, nil)}
	c.must("queue declare brief --argument x-message-ttl=60000")
	c.must("queue declare jobs mails")
	c.must("policy set hour --pattern ^jobs message-ttl=3600000")
	c.must("topic list", "queue brief; retention: until acknowledged or expired (TTL 1m0s)",
		"queue jobs; retention: until acknowledged or expired (TTL 1h0m0s) mails")
	c.must("topic describe jobs", "until acknowledged or expired (TTL 1h0m0s)")
	c.must("policy delete hour --dry-run", "hour: would be deleted (it applies to 1 queue: jobs)")

	c.fails("topic describe %DLQ%jobs", base.ExitNotFound, "there is no queue %DLQ%jobs in virtual host /")
	c.fails("consume %DLQ%jobs", base.ExitNotFound, "there is no queue %DLQ%jobs")
	c.must("topic delete %DLQ%jobs --if-exists", "not there")

	c.feed("produce mails", "hello\n")
	c.must("topic empty mails --dry-run", "topic mails stores queue mails, which loses its messages")
	c.fails("topic empty mails", base.ExitUsage, "topic mails stores queue mails, which loses its messages")

	c.must("topic create orders -p 1 -c retention.ms=5000 -c retention.bytes=777")
	c.must("topic alter orders -p 3 -c retention.ms=1234 -d retention.bytes --dry-run",
		"retention.ms from 5000 to 1234; retention.bytes from 777 to its default; partitions from 1 to 3")
	c.fails("topic alter ord* -c retention.ms=1234", base.ExitUsage,
		"this sets retention.ms to 1234; 1 topic would be altered")
}
