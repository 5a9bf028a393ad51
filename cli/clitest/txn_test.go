package clitest

import (
	"context"
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/cli/records"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/protocol/record"
)

func apiKeys(t *testing.T, cl *kgo.Client) []int16 {
	t.Helper()
	req := kmsg.NewPtrApiVersionsRequest()
	req.ClientSoftwareName, req.ClientSoftwareVersion = "test", "1"
	resp, err := req.RequestWith(t.Context(), cl)
	testkit.Must(t, err)
	var keys []int16
	for _, k := range resp.ApiKeys {
		keys = append(keys, k.ApiKey)
	}
	return keys
}

func TestTxnCommands(t *testing.T) {
	t.Parallel()
	c := commands{t, testBroker(t, nil)}
	c.must("topic create orders -p 2")
	cl := c.client(kgo.TransactionalID("billing-1"), kgo.TransactionTimeout(time.Minute))
	testkit.Must(t, cl.BeginTransaction())
	testkit.Must(t, cl.ProduceSync(t.Context(), &kgo.Record{Topic: "orders", Partition: 1, Value: []byte("v")}).FirstErr())
	c.must("txn list", "billing-1 Ongoing")
	c.must("txn list --state Ongoing -o json", `"transactional_id": "billing-1"`)
	if out := c.must("txn list --state Empty -o json"); out != "[]\n" {
		t.Errorf("%s", out)
	}
	c.must("txn describe billing-1", "transaction billing-1 Ongoing", "timeout 1m0s", "partitions orders:1")
	c.fails("txn describe nobody", base.ExitNotFound, "there is no transactional id nobody")
	c.fails("txn abort nobody", base.ExitNotFound, "there is no transactional id nobody")
	c.fails("txn abort", base.ExitUsage, "txn abort needs")
	c.fails("txn abort billing-1 --producer 1", base.ExitUsage, "txn abort needs")

	// It is known to its coordinator, so it does not hang however old it is.
	if out := c.must("txn find-hanging --max-transaction-timeout 0s -o json"); out != "[]\n" {
		t.Errorf("%s", out)
	}
	c.must("txn abort billing-1", "billing-1: aborted")
	c.must("txn describe billing-1", "transaction billing-1")
	if out := c.must("txn list --state Ongoing -o json"); out != "[]\n" {
		t.Errorf("%s", out)
	}
	if err := cl.ProduceSync(t.Context(), &kgo.Record{Topic: "orders", Partition: 1, Value: []byte("w")}).FirstErr(); err == nil {
		if err := cl.EndTransaction(t.Context(), kgo.TryCommit); err == nil {
			t.Error("the producer was not fenced")
		}
	}
	// Aborted records are not read, and the ended transaction no longer blocks a reader.
	if out := c.must("consume orders --read-committed"); out != "" {
		t.Errorf("%q", out)
	}
}

// find-hanging reports a transaction that no coordinator knows, and prints a command that aborts it.
func TestHangingTransaction(t *testing.T) {
	t.Parallel()
	c := commands{t, testBroker(t, map[string]string{"transaction.partition.verification.enable": "false"})}
	c.must("topic create orders -p 1")
	cl := c.client()
	// A producer that never asked a coordinator: as after a bug or a coordinator's loss.
	testkit.Must(t, produceOrphan(c, "orders", 0, 4711))
	code, stdout, stderr := c.run("txn find-hanging --max-transaction-timeout 0s -o json")
	var found []records.HangingTxn
	if err := json.Unmarshal([]byte(stdout), &found); err != nil || code != base.ExitUnhealthy || len(found) != 1 || found[0].Producer != 4711 || found[0].Start != 0 {
		t.Fatalf("exit code %d\n%s%s", code, stdout, stderr)
	}
	if code, stdout, _ := c.run("txn find-hanging orders --max-transaction-timeout 0s"); code != base.ExitUnhealthy || !strings.Contains(stdout, "balsa txn abort --partition orders:0 --producer 4711") {
		t.Errorf("exit code %d\n%s", code, stdout)
	}
	if out := c.must("txn find-hanging -o json"); out != "[]\n" { // too young
		t.Errorf("%s", out)
	}
	c.fails("txn abort --partition orders:0 --producer 1", base.ExitNotFound, "producer 1 has no open transaction in orders:0")
	c.must("txn abort --partition orders:0 --producer 4711", "is aborted")
	if out := c.must("txn find-hanging --max-transaction-timeout 0s -o json"); out != "[]\n" {
		t.Errorf("%s", out)
	}
	ends, err := kadm.NewClient(cl).ListCommittedOffsets(context.Background(), "orders")
	if err != nil || ends["orders"][0].Offset != 2 { // the record and its marker
		t.Errorf("%+v %v", ends, err)
	}
}

// produceOrphan writes one transactional batch without any coordinator, as clients before KIP-890 could.
func produceOrphan(c commands, topic string, part int32, producer int64) error {
	b := record.Builder{Transactional: true, HasProducer: true, ProducerID: producer}
	b.Add(time.Now().UnixMilli(), nil, []byte("v"))
	req := kmsg.NewPtrProduceRequest()
	req.TransactionID, req.Acks, req.TimeoutMillis = new("orphan"), -1, 10_000
	rt := kmsg.NewProduceRequestTopic()
	rt.Topic = topic
	rp := kmsg.NewProduceRequestTopicPartition()
	rp.Partition, rp.Records = part, b.Build()
	rt.Partitions = append(rt.Partitions, rp)
	req.Topics = append(req.Topics, rt)
	resp, err := req.RequestWith(c.t.Context(), c.client(kgo.MaxVersions(kversion.V3_7_0())))
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode)
}

// An abort that comes too late must report the commit. Otherwise the user would send the records again.
func TestAbortOfACommittedTransaction(t *testing.T) {
	for _, c := range []struct {
		name   string
		states []string // as the coordinator describes it, one after another
		busy   int      // how often the coordinator asks to wait
		says   string
	}{
		{"it is being committed", []string{"PrepareCommit"}, 0, "billing-1: committed"},
		{"its producer commits it just before", []string{"Ongoing", "PrepareCommit"}, 1, "billing-1: committed"},
		{"it was committed meanwhile", []string{"Ongoing", "CompleteCommit"}, 1, "billing-1: committed"},
		{"it is aborted", []string{"Ongoing", "PrepareAbort", "CompleteAbort"}, 2, "billing-1: aborted"},
	} {
		t.Run(c.name, func(t *testing.T) {
			states, busy := c.states, c.busy
			broker := scriptedBroker(t, func(_ kmsg.Request, resp kmsg.Response) {
				switch resp := resp.(type) {
				case *kmsg.DescribeTransactionsResponse:
					s := kmsg.NewDescribeTransactionsResponseTransactionState()
					s.TransactionalID, s.State, s.TimeoutMillis, s.ProducerID = "billing-1", states[0], 60_000, 7
					resp.TransactionStates = append(resp.TransactionStates, s)
					states = states[min(1, len(states)-1):]
				case *kmsg.InitProducerIDResponse:
					resp.ProducerID, resp.ProducerEpoch = 7, 1
					if busy--; busy >= 0 {
						resp.ErrorCode = kerr.ConcurrentTransactions.Code
					}
				}
			})
			broker.must("txn abort billing-1", c.says)
		})
	}
}
