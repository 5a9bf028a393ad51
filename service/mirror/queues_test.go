package mirror_test

import (
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/service/queue/message"
)

// channel opens an AMQP channel with confirms.
func (b *broker) channel() *amqp.Channel {
	b.t.Helper()
	conn, err := amqp.Dial("amqp://" + b.address)
	testkit.Must(b.t, err)
	b.t.Cleanup(func() { _ = conn.Close() })
	c, err := conn.Channel()
	testkit.Must(b.t, err)
	testkit.Must(b.t, c.Confirm(false))
	return c
}

func (b *broker) declare(queue string, arguments object) {
	b.t.Helper()
	b.manage(http.MethodPut, object{"durable": true, "arguments": arguments}, "queues", "/", queue)
}

func (b *broker) send(queue string, m amqp.Publishing) (confirmed bool) {
	b.t.Helper()
	confirm, err := b.channel().PublishWithDeferredConfirm("", queue, true, false, m)
	testkit.Must(b.t, err)
	return confirm.Wait()
}

func (b *broker) publish(queue string, bodies ...string) {
	b.t.Helper()
	for _, body := range bodies {
		testkit.Must(b.t, equal(b.send(queue, amqp.Publishing{Body: []byte(body)}), true))
	}
}

// take waits for the next message of a queue.
func (b *broker) take(c *amqp.Channel, queue string) (d amqp.Delivery) {
	b.t.Helper()
	testkit.Until(b.t, "a message of "+queue, func() (ok bool) {
		var err error
		d, ok, err = c.Get(queue, false)
		testkit.Must(b.t, err)
		return ok
	})
	return d
}

// delivers acknowledges all messages of a queue, and checks them. An asterisk follows the body of a redelivery.
func (b *broker) delivers(queue, want string) {
	b.t.Helper()
	c := b.channel()
	var got []string
	for range strings.FieldsSeq(want) {
		d := b.take(c, queue)
		testkit.Must(b.t, d.Ack(false))
		got = append(got, string(d.Body)+map[bool]string{true: "*"}[d.Redelivered])
	}
	testkit.Must(b.t, equal(strings.Join(got, " "), want))
	b.awaitMessages(queue, 0)
}

func (b *broker) awaitMessages(queue string, want int) {
	b.t.Helper()
	testkit.UntilOK(b.t, "the messages of "+queue, func() error {
		return equal(b.field("messages", "queues", "/", queue), strconv.Itoa(want))
	})
}

func (b *broker) awaitComplete() {
	b.t.Helper()
	now := time.Now()
	b.await("a complete copy", func(m *api.Mirror) bool { return m.CompleteUpTo.After(now) && m.FirstCopy == 0 })
}

var deadLettersToDead = object{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"}

func TestPlannedSwitchMovesMessagesAndAcknowledgements(t *testing.T) {
	t.Parallel()
	first, second := startPair(t)
	first.declare("dead", nil)
	first.declare("jobs", deadLettersToDead)
	first.publish("jobs", "acknowledged", "rejected", "held", "finished", "new")
	c := first.channel()
	testkit.Must(t, first.take(c, "jobs").Ack(false))
	testkit.Must(t, first.take(c, "jobs").Reject(false))
	first.take(c, "jobs")
	working := first.take(c, "jobs")
	first.awaitMessages("dead", 1)

	// The standby shows the messages, but neither delivers nor changes them.
	second.awaitMessages("jobs", 3)
	waiting, err := second.channel().Consume("dead", "", true, false, false, false, nil)
	testkit.Must(t, err)
	_, delivered, err := second.channel().Get("jobs", false)
	testkit.Must(t, err)
	testkit.Must(t, equal(delivered, false))
	testkit.Must(t, equal(second.send("jobs", amqp.Publishing{}), false))
	_, err = second.channel().QueuePurge("jobs", false)
	failsWith(t, err, "queue 'jobs' is read-only")

	// A consumer may finish its message after the switch has begun.
	second.do(api.MirrorReverse, all)
	first.awaitState(api.MirrorClosed)
	testkit.Must(t, working.Ack(false))
	second.awaitState(api.MirrorPromoted)
	testkit.Must(t, equal(string((<-waiting).Body), "rejected"))
	second.publish("jobs", "later")
	second.delivers("jobs", "held* new later")

	// The former primary follows, and takes over again.
	second.publish("jobs", "back")
	first.awaitMessages("jobs", 1)
	first.reverse()
	first.delivers("jobs", "back")
}

func TestCancelledSwitchContinuesInThePrimary(t *testing.T) {
	t.Parallel()
	first, second := startPair(t)
	first.declare("jobs", nil)
	first.publish("jobs", "a")
	second.awaitMessages("jobs", 1)
	open := first.begin("orders", "keeps the reversal waiting")
	second.do(api.MirrorReverse, all)
	testkit.Until(t, "the queue is closed", func() bool {
		topic := first.node.Image().Topic("jobs")
		replica, ok := first.node.Partition(topic.ID, 0)
		return ok && replica.Mirror().Status().Closed
	})
	second.do(api.MirrorCancel, all)
	testkit.Must(t, open.EndTransaction(t.Context(), kgo.TryAbort))
	first.publish("jobs", "b")
	first.delivers("jobs", "a b")
	second.awaitMessages("jobs", 0)
}

func TestPromotionWaitsForTheConsumersOfTheSource(t *testing.T) {
	t.Parallel()
	first, second := startPair(t)
	first.declare("jobs", nil)
	c := first.channel()
	_, err := c.Consume("jobs", "worker", false, false, false, false, nil)
	testkit.Must(t, err)
	first.publish("jobs", "a")
	second.awaitMessages("jobs", 1)
	second.do(api.MirrorPromote, all)
	second.awaitWaiting("Consumers must have stopped in the source's queue jobs")
	testkit.Must(t, c.Close())
	second.awaitState(api.MirrorPromoted)
	second.delivers("jobs", "a*")
}

func TestRuleM22StandbyNeitherExpiresNorDeadLetters(t *testing.T) {
	t.Parallel()
	first, second := startPair(t)
	first.declare("dead", nil)
	first.declare("jobs", deadLettersToDead)
	first.publish("jobs", "a", "b")
	first.awaitMessages("jobs", 2)
	second.awaitMessages("jobs", 2)
	second.awaitComplete()

	// Both messages exceed a limit that only the standby has.
	policy := object{"pattern": "jobs", "definition": object{"max-length": 0}}
	second.manage(http.MethodPut, policy, "policies", "/", "none")
	second.awaitRound()
	second.awaitMessages("jobs", 2)
	second.manage(http.MethodDelete, nil, "policies", "/", "none")
	second.reverse()
	second.delivers("jobs", "a b")
}

// The last records arrive without the ledger's setting that would delay or discard them.
func TestRuleM25FailoverKeepsDelaysAndHidesAbortedRecords(t *testing.T) {
	t.Parallel()
	first, second := startPair(t)
	first.declare("jobs", nil)
	first.publish("jobs", "a")
	second.awaitMessages("jobs", 1)
	second.awaitComplete()
	second.alterMirror(config.MirrorRefresh, "3600000")
	first.begin("orders", "keeps all later rounds from finishing")
	second.awaitRound()

	first.send("jobs", amqp.Publishing{Body: []byte("later"), Headers: amqp.Table{"x-delay": int32(3_600_000)}})
	first.send("jobs", amqp.Publishing{
		Body: []byte("delayed"), Headers: amqp.Table{"balsa-deliver-at": time.Now().Add(time.Hour).UnixMilli()},
	})
	first.begin("jobs", "undecided")
	second.awaitMessages("jobs", 4)
	second.do(api.MirrorFailover, trial)
	second.publish("jobs", "b")
	c := second.channel()
	var got []string
	for len(got) == 0 || got[len(got)-1] != "b false" {
		d := second.take(c, "jobs")
		got = append(got, fmt.Sprint(string(d.Body), " ", d.Redelivered))
	}
	if text := strings.Join(got, ", "); strings.Contains(text, "delayed") || strings.Contains(text, "undecided") ||
		got[0] != "a true" {
		t.Errorf("the deliveries are %s; want a as a redelivery, and neither the delayed nor the aborted message", text)
	}
}

func TestRescueMovesWhatOnlyTheFormerPrimaryHas(t *testing.T) {
	t.Parallel()
	first, second := startPair(t)
	first.declare("jobs", object{"x-max-priority": 5})
	first.publish("jobs", "copied")
	second.awaitMessages("jobs", 1)
	second.do(api.MirrorFailover, trial)
	second.publish("jobs", "new")
	second.delivers("jobs", "copied* new")

	first.publish("jobs", "consumed")
	first.delivers("jobs", "copied consumed")
	sent := amqp.Publishing{Body: []byte("stranded"), Priority: 3, MessageId: "7", Headers: amqp.Table{"n": int64(1)}}
	first.send("jobs", sent)
	aborted := first.begin("jobs", "aborted")
	testkit.Must(t, aborted.EndTransaction(t.Context(), kgo.TryAbort))
	first.awaitMessages("jobs", 1)
	second.reverse()
	first.await("the stop", func(m *api.Mirror) bool {
		reason := m.Topics[0].Details[0].Reason
		return strings.Contains(reason, "balsa mirror rescue") && strings.Contains(reason, "1 message")
	})

	testkit.Must(t, equal(first.do(api.MirrorRescue, api.MirrorChange{DryRun: true}).Left, 1))
	for _, want := range []int64{1, 0} { // it can be repeated
		result := first.do(api.MirrorRescue, all)
		testkit.Must(t, equal([2]int64{result.Moved, result.Left}, [2]int64{want, 0}))
	}
	first.awaitComplete()
	first.awaitMessages("jobs", 1)
	first.reverse()
	d := first.take(first.channel(), "jobs")
	testkit.Must(t, equal(fmt.Sprintln(string(d.Body), d.Priority, d.MessageId, d.Headers, d.RoutingKey),
		"stranded 3 7 map[n:1] jobs\n"))
}

func TestCopyOfAQueueFollowsPurgesAndDeletions(t *testing.T) {
	t.Parallel()
	src, b := startPair(t)
	b.do(api.MirrorPause, all)
	for _, queue := range []string{"purged", "deleted", "replaced"} {
		src.declare(queue, nil)
		src.publish(queue, "old", "old")
	}
	src.take(src.channel(), "purged") // keeps the purged message in the log
	b.do(api.MirrorResume, all)
	b.awaitMessages("deleted", 2)
	b.awaitMessages("replaced", 2)

	src.manage(http.MethodDelete, nil, "queues", "/", "purged", "contents")
	src.manage(http.MethodDelete, nil, "queues", "/", "deleted")
	src.manage(http.MethodDelete, nil, "queues", "/", "replaced")
	src.declare("replaced", object{"x-max-length": 5})
	src.publish("replaced", "new")
	b.awaitComplete()
	testkit.Must(t, equal(b.field("name", "queues", "/", "deleted"), "missing"))
	b.reverse()
	b.delivers("purged", "old*")
	b.delivers("replaced", "new")
}

func TestCopyBeginsBehindSettledMessagesAndFreesItsDisk(t *testing.T) {
	t.Parallel()
	src := startBroker(t, "log.retention.check.interval.ms", "100")
	b := startBroker(t, "log.retention.check.interval.ms", "100")
	logStart := func(b *broker) int64 {
		offsets, err := b.admin.ListStartOffsets(t.Context(), "jobs")
		testkit.Must(t, err)
		return offsets["jobs"][0].Offset
	}
	src.declare("jobs", nil)
	src.publish("jobs", "a", "b")
	src.delivers("jobs", "a b")
	testkit.Until(t, "the source deletes the messages", func() bool { return logStart(src) == 2 })
	src.publish("jobs", "c")

	b.create(src.address, 1)
	b.awaitMessages("jobs", 1)
	src.delivers("jobs", "c")
	testkit.Until(t, "the standby deletes the message", func() bool { return logStart(b) == 3 })
	testkit.Must(t, equal(len(b.awaitRound().LeftOut), 0))
}

func TestRuleM23MessageStaysUntilItsDeadLetterHasArrived(t *testing.T) {
	t.Parallel()
	src, b := startPair(t)
	src.declare("jobs", deadLettersToDead)
	src.declare("other", nil)
	src.publish("jobs", "a")
	src.publish("other", "b")
	b.awaitMessages("jobs", 1)
	b.awaitMessages("other", 1)
	b.awaitComplete()

	// An open transaction keeps the new dead-letter queue in its first copy.
	b.do(api.MirrorPause, all)
	src.declare("dead", nil)
	open := src.begin("dead", "undecided")
	testkit.Must(t, src.take(src.channel(), "jobs").Reject(false))
	src.awaitMessages("jobs", 0)
	src.delivers("other", "b")
	b.alterMirror(config.MirrorThrottledRate, "1")
	src.produce("dead", strings.Repeat("x", 500_000), strings.Repeat("x", 500_000))
	src.produce("dead", strings.Repeat("y", 900_000))
	src.produce("dead", strings.Repeat("z", 900_000))
	before := time.Now()
	b.do(api.MirrorResume, all)
	b.awaitMessages("other", 0)
	testkit.Must(t, equal(b.field("messages", "queues", "/", "jobs"), "1"))
	testkit.Must(t, equal(b.status().CompleteUpTo.After(before), false))
	testkit.Must(t, open.EndTransaction(t.Context(), kgo.TryAbort))
}

func TestStandbyReplacesItsEmptyQueuesWithCopies(t *testing.T) {
	t.Parallel()
	src, b := startBroker(t), startBroker(t)
	src.createTopic("orders", 1, nil)
	for _, side := range []*broker{src, b} {
		side.declare("empty", nil)
		side.declare("used", nil)
		side.publish("used", "message")
	}
	src.publish("empty", "a")
	b.create(src.address, 2)
	b.awaitMessages("empty", 1)
	b.awaitGap("messages:used", api.SeverityBlocking)
	b.refuses(api.MirrorReset, api.MirrorChange{Topics: "used"}, "add --force")
	b.do(api.MirrorReset, api.MirrorChange{Topics: "used", Force: true})
	b.awaitCopied(3)
	b.awaitGap("messages:used", "")
}

func TestRescueMovesQueuesThatWereNeverCopied(t *testing.T) {
	t.Parallel()
	first, second := startPair(t)
	second.awaitComplete()
	second.do(api.MirrorPause, all) // the failover must close the source all the same
	first.declare("jobs", object{"x-partitions": 2})
	first.declare("homeless", nil)
	first.publish("jobs", "a")
	first.publish("homeless", "b")
	first.failOverTo(second)
	second.declare("jobs", nil)
	second.refuses(api.MirrorRescue, all, "run the rescue in the former primary")
	second.reverse()
	for _, queue := range []string{"jobs", "homeless"} {
		first.awaitGap("queue:"+queue, api.SeverityMissing)
	}

	first.refuses(api.MirrorRescue, all, "the source has no queue for the 1 message of homeless")
	second.awaitMessages("jobs", 1)
	second.declare("homeless", nil)
	testkit.Must(t, equal(first.do(api.MirrorRescue, api.MirrorChange{Topics: "homeless"}).Moved, 1))
	for _, queue := range []string{"jobs", "homeless"} {
		first.awaitGap("queue:"+queue, "")
	}
	second.delivers("jobs", "a")
	first.awaitCopied(3)
	first.awaitMessages("homeless", 1)
}

func TestCopiesOfNewQueuesAreNoLateMessages(t *testing.T) {
	t.Parallel()
	first, second := startPair(t)
	second.reverse()
	second.declare("fresh", nil)
	second.publish("fresh", "a")
	first.awaitMessages("fresh", 1)
	testkit.Must(t, equal(first.field("mirror", "queues", "/", "fresh"), name))
	second.awaitRound()
	testkit.Must(t, equal(fmt.Sprint(second.awaitRound().LeftOut), "[]"))
}

func TestGrownQueueDropsDuplicatesAfterAFailover(t *testing.T) {
	t.Parallel()
	first, second := startPair(t)
	first.declare("jobs", object{"x-message-deduplication": true, "x-cache-ttl": 3_600_000})
	send := func(b *broker, ids ...string) {
		for _, id := range ids {
			testkit.Must(t, equal(b.send("jobs", amqp.Publishing{MessageId: id, Body: []byte("job")}), true))
		}
	}
	send(first, "a", "b", "c", "d")
	first.delivers("jobs", "job job job job")
	first.manage(http.MethodPut, object{"partitions": 2}, "queues", "/", "jobs", "partitions")
	send(first, "a", "b", "c", "d", "e", "f")
	first.delivers("jobs", "job job")
	second.awaitComplete()
	second.awaitComplete()

	second.do(api.MirrorFailover, trial)
	send(second, "a", "b", "c", "d", "e", "f", "new")
	second.delivers("jobs", "job")
}

// The leader keeps an index of its half messages, which lacks those that arrive while it is a standby.
func TestFormerPrimaryDecidesTheHalfMessagesOfTheOther(t *testing.T) {
	t.Parallel()
	first, second := startPair(t)
	first.declare("jobs", nil)
	first.declare("checks", nil)
	first.declare("pending", object{
		"x-forward-exchange": "", "x-forward-routing-key": "jobs", "x-half-check": "checks",
		"x-half-check-after": 1, "x-half-check-interval": 3_600_000,
	})
	send := func(b *broker, body string, headers amqp.Table) {
		testkit.Must(t, equal(b.send("pending", amqp.Publishing{Headers: headers, Body: []byte(body)}), true))
	}
	commit := func(b *broker, id string) {
		send(b, "", amqp.Table{message.HeaderHalfID: id, message.HeaderHalfDecision: message.Commit})
	}
	send(first, "a", amqp.Table{message.HeaderHalfID: "a", message.HeaderFirstCheck: 3_600_000})
	commit(first, "a")
	first.delivers("jobs", "a")

	second.reverse()
	send(second, "b", amqp.Table{message.HeaderHalfID: "b"})
	second.delivers("checks", "b")
	first.awaitComplete()
	first.reverse()
	commit(first, "b")
	first.delivers("jobs", "b")
}
