package clitest

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/testkit"
)

const quickRounds = " -c mirror.metadata.refresh.interval.ms=100"

// twoClusters starts a source and a target, each with one broker.
func twoClusters(t *testing.T) (source, target commands) {
	settings := map[string]string{"balsa.mirror.dir": "", "balsa.amqp.listen": ""}
	return commands{t, testBroker(t, settings)}, commands{t, testBroker(t, settings)}
}

// decode runs a command with -o json, which must exit with the given code.
func decode[T any](c commands, line string, code int) (out T) {
	c.t.Helper()
	got, stdout, stderr := c.run(line + " -o json")
	if got != code {
		c.t.Fatalf("balsa %s: exit code %d, want %d\n%s%s", line, got, code, stdout, stderr)
	}
	testkit.Must(c.t, json.Unmarshal([]byte(stdout), &out))
	return out
}

// transact writes one record in a transaction.
func transact(t *testing.T, cl *kgo.Client, topic string, end kgo.TransactionEndTry) {
	t.Helper()
	testkit.Must(t, cl.BeginTransaction())
	testkit.Must(t, cl.ProduceSync(t.Context(), &kgo.Record{Topic: topic, Value: []byte("t")}).FirstErr())
	testkit.Must(t, cl.EndTransaction(t.Context(), end))
}

func TestMirrorIsCreatedVerifiedAndFailsOver(t *testing.T) {
	t.Parallel()
	source, c := twoClusters(t)
	source.must("topic create orders payments -p 2")
	source.produce("orders", 1, 5)
	source.must("consume orders --group billing")
	producer := source.client(kgo.TransactionalID("t"))
	transact(t, producer, "payments", kgo.TryAbort)
	transact(t, producer, "payments", kgo.TryCommit)
	// The markers are written after the commit has returned.
	source.awaits("consume payments --read-committed --format %o", "2")

	c.fails("mirror status old", base.ExitNotFound, "old")
	c.fails("mirror create old --from "+source.addr+" --topics (", base.ExitUsage, "regular expression")
	c.fails("mirror create old --from "+source.addr+" -c sasl.password=secret", base.ExitUsage, "balsa.mirror.dir")
	c.must("mirror create old --wait --from "+source.addr+quickRounds, "mirror old copying", "100 %",
		"orders copying 2 0")
	c.fails("mirror create old --from "+source.addr, base.ExitExists, "old")
	c.must("mirror status old --wait --check --group billing --partitions", "billing ready", "orders 1 copying 0 5 5 0")
	c.fails("mirror verify old --topics nothing", base.ExitNotFound, "no topic")
	c.fails("mirror failover old --yes --topics ,", base.ExitUsage, "--topics is empty")
	c.fails("mirror promote old --topics (", base.ExitUsage, "regular expression")
	c.must("mirror verify old", "6 equal records in 4 partitions, 0 differences")
	c.must("mirror list", "old copying "+source.addr+" 2 0 0")
	c.awaits("cluster status", "mirror old copying 2 topics lag 0")

	c.must("mirror alter old --throttle 1MB", "old: changed")
	c.must("mirror status old", "mirror.replication.throttled.rate 1000000")
	c.must("mirror pause old", "old: paused")
	c.awaits("cluster status", "Mirror old is paused.")
	if code, _, said := c.run("mirror status old --wait"); code != base.ExitUnhealthy ||
		!strings.Contains(said, "resume") {
		t.Errorf("waiting for a paused mirror: exit code %d: %s", code, said)
	}
	c.must("mirror resume old", "old: resumed")

	c.fails("mirror reset old --topics orders", base.ExitUsage, "--yes")
	c.must("mirror reset old --topics orders --yes", "1 topic (orders)")
	c.awaits("mirror status old", "orders copying 2 0")
	c.must("mirror status old --wait")
	c.must("mirror verify old --topics orders", "5 equal records")

	c.fails("mirror failover old --yes --topics=", base.ExitUsage, "empty")
	c.must("mirror failover old --dry-run", "2 topics (orders, payments) would be promoted", "may be missing",
		"its topics and queues are closed")
	if code, _, _ := c.run("mirror failover old"); code != base.ExitUsage {
		t.Errorf("a failover without --yes: exit code %d", code)
	}
	c.must("mirror status old", "mirror old copying")
	c.must("mirror failover old --trial --yes", "promoted 2 topics", "may be missing")
	c.produce("orders", 1, 1)
	source.produce("orders", 1, 2)
	c.must("mirror verify old --topics orders", "5 equal records", "0 differences", "2 not copied")
	c.awaits("mirror status old", "orders:1 The source has the offsets 5 to 6")
	c.awaits("cluster status", "The source of mirror old has records in 1 partition")
	if m := decode[api.Mirror](c, "mirror status old --check", base.ExitUnhealthy); m.Stray != 1 {
		t.Errorf("%+v", m)
	}
	c.must("mirror delete old", "old: deleted")
	c.must("mirror delete old --if-exists", "old: not there")
}

func TestRefusalsOfACopyNameItsMirror(t *testing.T) {
	t.Parallel()
	source, c := twoClusters(t)
	source.must("topic create orders -p 1")
	source.must("topic create state -p 1 -c cleanup.policy=compact")
	source.feed("produce state --key k", "v")
	source.produce("orders", 0, 2)
	c.must("mirror create old --wait --from " + source.addr + quickRounds)
	refused := func(says string, lines ...string) {
		t.Helper()
		for _, line := range lines {
			code, _, said := c.runWith("v", line)
			if code == 0 || !strings.Contains(said, says) || strings.Contains(said, "min.insync") {
				t.Errorf("balsa %s: exit code %d, want %q: %s", line, code, says, said)
			}
		}
	}
	refused("copy in mirror old", "topic trim orders --before 1 --yes", "topic empty state --yes", "produce orders",
		"produce state", "topic alter orders --partitions 2")

	open := source.client(kgo.TransactionalID("t")) // The promotion waits for its transaction.
	testkit.Must(t, open.BeginTransaction())
	testkit.Must(t, open.ProduceSync(t.Context(), &kgo.Record{Topic: "orders"}).FirstErr())
	c.must("mirror promote old")
	testkit.Until(t, "the partition's leader knows of the promotion", func() bool {
		_, _, said := c.run("topic empty orders --yes")
		return strings.Contains(said, "mirror old is promoting")
	})
	refused("mirror old is promoting", "produce orders --timeout "+shortTimeout)
}

func TestMirrorWaitFailsIfATopicIsLeftOut(t *testing.T) {
	t.Parallel()
	source, c := twoClusters(t)
	source.must("topic create orders payments")
	c.must("topic create orders")
	code, _, said := c.run("mirror create old --wait --from " + source.addr + quickRounds)
	if code != base.ExitUnhealthy || !strings.Contains(said, "without the topic orders: this cluster already has") {
		t.Errorf("exit code %d: %s", code, said)
	}
	c.awaits("cluster status", "Mirror old does not copy topic orders")
	for _, line := range []string{"mirror verify old", "mirror status old --check"} {
		if code, out, _ := c.run(line); code != base.ExitUnhealthy || !strings.Contains(out, "topic orders") {
			t.Errorf("balsa %s: exit code %d: %s", line, code, out)
		}
	}
	c.must("mirror failover old --dry-run", "Not copied: topic orders")
	c.must("mirror alter old --accept topic:orders")
	c.must("mirror status old --wait --check", "topic orders accepted")
	c.must("mirror promote old --dry-run", "Not copied: topic orders")

	source.produce("payments", 0, 2)
	source.must("config set --group workers share.auto.offset.reset=earliest")
	source.must("consume payments --share-group workers --count 1")
	source.must("user create shop --generate")
	source.must("user secret shop --generate")
	source.must("quota set --user shop producer_byte_rate=1000")
	check := "mirror check old --accept topic:orders --from " + source.addr
	c.must(check, "secret shop")
	c.awaits("mirror status old", "secret shop note")
	c.must(check+" -c mirror.definitions.enable=false", "Client quotas are not copied", "share-group workers")
	c.must("mirror alter old -c mirror.definitions.enable=false")
	c.awaits("mirror status old", "share-group workers blocking")
	c.fails("mirror promote old", base.ExitFailed, "share-group workers")

	c.must("mirror alter old --exclude-topics orders --unset mirror.accepted")
	c.must("mirror status old --wait", "payments copying")
}

// The source's topic is recreated with the same records but one, while the mirror does not look.
func TestMirrorVerifyFindsOneChangedRecord(t *testing.T) {
	t.Parallel()
	source, c := twoClusters(t)
	fill := func(changed int) {
		source.must("topic create orders -p 1 -c retention.ms=-1")
		var records []*kgo.Record
		for i := range 200 {
			records = append(records,
				&kgo.Record{Topic: "orders", Timestamp: time.Unix(1e9, 0), Value: fmt.Append(nil, i, i == changed)})
		}
		testkit.Must(t, source.client(kgo.DisableIdempotentWrite()).ProduceSync(t.Context(), records...).FirstErr())
	}
	fill(-1)
	c.must("mirror create old --wait --from " + source.addr + quickRounds)
	c.must("mirror verify old", "200 equal records")
	source.must("topic delete orders")
	fill(137)

	v := decode[api.Verification](c, "mirror verify old", base.ExitUnhealthy)
	want := []api.Difference{{Topic: "orders", Offset: 137, Kind: api.RecordChanged}}
	if !slices.Equal(v.Differences, want) || v.Records != 199 || v.ErrorCount != 0 {
		t.Errorf("%+v", v)
	}
	c.awaits("cluster status", "Mirror old has stopped copying 1 partition.")
	c.must("mirror delete old --delete-topics --yes", "deleted with 1 topic (orders)")
}

func TestMirrorPromotionWaitsForOpenTransaction(t *testing.T) {
	t.Parallel()
	source, c := twoClusters(t)
	source.must("topic create orders -p 1")
	c.must("mirror create old --wait --from " + source.addr + quickRounds)
	producer := source.client(kgo.TransactionalID("t"), kgo.TransactionTimeout(10*time.Minute))
	testkit.Must(t, producer.BeginTransaction())
	testkit.Must(t, producer.ProduceSync(t.Context(), &kgo.Record{Topic: "orders", Value: []byte("t")}).FirstErr())
	c.awaits("mirror verify old", "1 after an open transaction")

	if code, _, said := c.run("mirror promote old --wait --timeout 200ms"); code != base.ExitUnhealthy {
		t.Errorf("exit code %d: %s", code, said)
	}
	c.must("mirror cancel old", "old: cancelled")
	testkit.Must(t, producer.EndTransaction(t.Context(), kgo.TryCommit))
	c.must("mirror promote old --wait", "promoted 1 topic (orders)")
	c.produce("orders", 0, 1)
	c.must("consume orders --format %o=%v,", "0=t,2=v0,")

	for _, offset := range []string{"1", "2"} { // A group can still move.
		source.must("group reset-offsets late --topic orders --execute --to-offset " + offset)
		c.must("mirror status old --wait --group late")
		c.must("group export-offsets late", "orders,0,"+offset)
	}
}

func TestMirrorCheckNamesWhatWouldFail(t *testing.T) {
	t.Parallel()
	source, c := twoClusters(t)
	source.must("topic create orders payments -p 2")
	source.produce("orders", 0, 3)
	source.must("consume orders --group billing")
	source.must("acl allow ann read --topic orders")
	check := "mirror check --from " + source.addr

	r := decode[api.MirrorCheck](c, check, base.ExitOK)
	if len(r.Topics) != 2 || r.Partitions != 4 || r.Offsets != 3 || base.OrZero(r.Bytes) == 0 || r.Groups != 1 ||
		r.ACLs != 1 {
		t.Errorf("%+v", r)
	}
	c.must(check+" --topics nothing", "No topic matches")

	c.must("topic create payments")
	problems := func(line string, says string) {
		t.Helper()
		found := decode[api.MirrorCheck](c, line, base.ExitUnhealthy).Findings
		if !slices.ContainsFunc(found,
			func(f api.CheckFinding) bool { return f.Problem && strings.Contains(f.Says, says) }) {
			t.Errorf("balsa %s does not say %q: %+v", line, says, found)
		}
	}
	problems(check, "payments")
	problems(check+" --topics orders --replication-factor 3", "3 replicas")
	problems("mirror check --from "+c.addr, "itself")
	c.must(check+" --exclude-topics payments", "1 topic, 2 partitions", "The source can be copied.")
	if listed := decode[[]api.Mirror](c, "mirror list", base.ExitOK); len(listed) > 0 {
		t.Errorf("the check has created %+v", listed)
	}
}

func TestGroupCopy(t *testing.T) {
	t.Parallel()
	other, c := twoClusters(t)
	for _, cluster := range []commands{c, other} {
		cluster.must("topic create orders -p 1")
		cluster.produce("orders", 0, 5)
	}
	c.must("topic create local -p 1")
	c.must("group reset-offsets billing --topic orders --topic local --to-offset 3 --execute")
	to := " --to " + other.addr

	c.fails("group copy"+to, base.ExitUsage, "--all")
	c.fails("group copy nobody"+to, base.ExitNotFound, "nobody")
	c.must("group copy billing"+to, "billing orders 0 - 3", "Nothing was changed")
	other.fails("group describe billing", base.ExitNotFound, "billing")
	if _, _, said := c.run("group copy --all --execute" + to); !strings.Contains(said, "skipped local") {
		t.Errorf("the topic that the other cluster lacks is not named: %s", said)
	}
	other.must("group export-offsets billing", "orders,0,3")

	c.produce("orders", 0, 1)
	c.must("group reset-offsets billing --to-end --execute")
	c.fails("group copy billing --execute"+to, base.ExitFailed,
		"offset 6 of orders:0, but the other cluster's partition ends at 5")
	other.must("group export-offsets billing", "orders,0,3")
}

func TestMirrorCheckAndVerifyNeedPermissions(t *testing.T) {
	t.Parallel()
	settings := map[string]string{
		"balsa.mirror.dir": "", "balsa.amqp.listen": "", "allow.everyone.if.no.acl.found": "true",
		"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
	}
	source, c := commands{t, testBroker(t, settings)}, commands{t, testBroker(t, settings)}
	source.must("topic create orders payments -p 1")
	source.produce("orders", 0, 1)
	source.must("acl allow ANONYMOUS describe --topic payments")
	source.must("acl allow ann read --topic returns")

	code, out, _ := c.run("mirror check -c mirror.definitions.enable=false --from " + source.addr)
	for _, says := range []string{
		"may not read payments", "The settings of payments cannot be read",
		"do not exist in this cluster: ann",
	} {
		if code != base.ExitUnhealthy || !strings.Contains(squeezed(out), says) {
			t.Errorf("exit code %d, without %q:\n%s", code, says, out)
		}
	}

	c.must("mirror create old --wait --topics orders --from " + source.addr + quickRounds)
	c.must("acl allow ANONYMOUS describe --topic orders")
	v := decode[api.Verification](c, "mirror verify old", base.ExitFailed)
	if v.Records != 0 || len(v.Errors) != 1 ||
		!strings.Contains(v.Errors[0], "the mirror: TOPIC_AUTHORIZATION_FAILED") {
		t.Errorf("%+v", v)
	}
}

func TestOnlyItsOwnTopicsKeepAGroupFromMoving(t *testing.T) {
	t.Parallel()
	source, c := twoClusters(t)
	for _, topic := range []string{"orders", "deleted", "taken"} {
		source.must("topic create -p 1 " + topic)
		source.produce(topic, 0, 2)
		source.must("consume " + topic + " --group " + topic)
	}
	c.must("topic create taken")
	c.must("mirror create old --from " + source.addr + quickRounds)
	c.must("mirror status old --wait --group deleted")
	source.must("topic delete deleted --yes")
	c.awaits("mirror status old", "deleted stopped")
	c.must("mirror status old --wait --group orders", "orders ready")
	decode[api.Mirror](c, "mirror status old --wait --group taken", base.ExitUnhealthy)
	decode[api.Mirror](c, "mirror status old --wait", base.ExitUnhealthy)
}

func TestMirrorOfQueuesNeedsConsent(t *testing.T) {
	t.Parallel()
	source, c := twoClusters(t)
	source.must("queue declare jobs")
	c.must("vhost create team")
	for _, words := range []string{"are not copied", "jobs", "--yes"} {
		c.fails("mirror create old --into-vhost team --from "+source.addr, base.ExitUsage, words)
	}
	c.must("mirror create old --into-vhost team --yes --from "+source.addr, "created")
}

func TestMirrorRescuesTheMessagesOfAFormerPrimary(t *testing.T) {
	t.Parallel()
	source, c := twoClusters(t)
	source.must("queue declare jobs")
	c.must("mirror create old --wait --from " + source.addr)
	c.must("mirror failover old --trial --yes")
	source.feed("publish --queue jobs", "stranded\n")
	c.must("mirror reverse old --wait")
	source.must("mirror rescue old --dry-run", "1 message of 1 queue (jobs) would be moved")
	source.must("mirror rescue old", "moved 1 message of 1 queue (jobs)")
	c.must("get jobs", "stranded")
}
