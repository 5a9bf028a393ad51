package clitest

import (
	"context"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cli"
	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// printsExactly checks the output of a successful command. Standard error must contain note, or be empty like it.
func (c commands) printsExactly(line, want, note string) {
	c.t.Helper()
	code, stdout, stderr := c.run(line)
	if code != 0 || stdout != want || !strings.Contains(stderr, note) || (note == "" && stderr != "") {
		c.t.Errorf("balsa %s: exit code %d, %q and %q; want %q and %q", line, code, stdout, stderr, want, note)
	}
}

// notes checks that a command writes a note to standard error, whether or not it succeeds.
func (c commands) notes(line, note string) {
	c.t.Helper()
	if _, _, stderr := c.run(line); !strings.Contains(stderr, note) {
		c.t.Errorf("balsa %s: got %q, want %q", line, stderr, note)
	}
}

func TestProduceOptions(t *testing.T) {
	t.Parallel()
	address := testBroker(t, nil)
	t.Run("whole files", func(t *testing.T) {
		c := commands{t, address}
		const content = "\xEF\xBB\xBF\x89PNG\r\n\x00\n"
		c.fails("produce files "+writeFile(t, content)+" missing", base.ExitUsage, "missing")
		both := "produce files " + writeFile(t, "small") + " " + writeFile(t, strings.Repeat("x", 2<<20))
		c.fails(both+" --max-line-bytes 10", base.ExitFailed, "--max-line-bytes")
		c.fails(both+" --max-line-bytes 9000000", base.ExitFailed, "max.message.bytes")
		c.feed("produce files "+writeFile(t, content)+" - "+writeFile(t, ""), "a\nb\n")
		c.printsExactly("consume files -D%", content+"%a\nb\n%%", "")
	})
	t.Run("JSON of other tools", func(t *testing.T) {
		c := commands{t, address}
		c.must("topic create json -c retention.ms=-1")
		c.feed("produce json --input json --null", `
			{"topic":"j","partition":0,"offset":0,"tstype":"create","ts":1700000000001,"broker":1,
				"headers":["a","1","n",null,"a","2"],"key":"kcat","payload":"v"}
			{"topic":"j","key":"rpk","headers":[{"key":"a","value":"1"}],"timestamp":1700000000002,"offset":9}
			{"value":[1, 2],"headers":{"z":1,"a":"x"},"ts":3}`)
		c.printsExactly("consume json -f %T:%k:%s:%h;",
			"1700000000001:kcat:v:a=1,n=NULL,a=2;1700000000002:rpk::a=1;3::[1,2]:z=1,a=x;", "")
	})
	t.Run("client properties", func(t *testing.T) {
		c := commands{t, address}
		c.must("topic create keys -p 7")
		file := " -F " + writeFile(t, "partitioner=consistent_random\ngroup.id=app\ntransactional.id=app\nlinger.ms=1")
		c.feed("produce keys -k bob"+file, "file")
		c.feed("produce keys -k bob -X partitioner=fnv1a"+file, "property")
		c.feed("produce keys -k bob --partitioner java -X partitioner=fnv1a"+file, "flag")
		c.printsExactly("consume keys -p 2"+file, "file\n", "group.id (see --group), linger.ms, partitioner")
		c.printsExactly("consume keys -p 1 -X client.id=x", "property\n", "")
		c.printsExactly("consume keys -p 5 -X ssl.cipher.suites=x", "flag\n", "ssl.cipher.suites")
		c.printsExactly("produce keys"+file, "", "transactional.id (see --transactional-id)\n0 records to keys\n")
		c.printsExactly("produce keys -X transactional.id=x", "", "committed")
		c.printsExactly("produce keys -X partitioner.class=my.Own", "", "partitioner.class (see --partitioner)")
		c.printsExactly("produce keys - -p 0 --partitioner sarama", "", "the partitioner had no effect")
		app := " -F " + writeFile(t, "acks=0\nclient.id=app")
		c.printsExactly("produce keys --transactional-id x"+app, "", "acks (see --acks), client.id (see -X)")
		c.fails("produce keys --transactional-id x -X acks=0", base.ExitUsage, "acks")
		c.printsExactly("produce keys -q", "", "")
	})
	t.Run("round-robin", func(t *testing.T) {
		c := commands{t, address}
		c.must("topic create turns -p 2")
		c.produce("turns", 0, 1)
		c.produce("turns", 1, 1)
		c.feed("produce turns -k same --partitioner round-robin --rate 50", "a\nb\nc\nd\n")
		got := []byte(c.must("consume turns --from 1 --format %p"))
		if slices.Sort(got); string(got) != "0011" {
			t.Errorf("the partitions are %s", got)
		}
	})
	t.Run("transactions", func(t *testing.T) {
		c := commands{t, address}
		code, said := c.send("txn -K : --transactional-id invalid", "a:1\nb\n")
		if code != base.ExitFailed || !strings.Contains(said, "the transaction was aborted") {
			t.Errorf("an invalid line: exit code %d: %s", code, said)
		}
		ctx, interrupt := context.WithCancel(t.Context())
		defer interrupt()
		in, w := io.Pipe()
		defer w.Close()
		var stderr testkit.Buffer
		ended := make(chan int, 1)
		go func() {
			args := strings.Fields("balsa produce txn --transactional-id x -b " + address)
			ended <- cli.Run(ctx, args, in, &stderr, &stderr)
		}()
		go io.WriteString(w, "open\n")
		c.awaits("consume txn --read-committed=false", "open")
		c.printsExactly("consume txn", "", "a transaction is open")
		interrupt()
		if code := <-ended; code != base.ExitInterrupted || !strings.Contains(stderr.String(), "was aborted") {
			t.Errorf("an interrupt: exit code %d: %s", code, stderr.String())
		}
		c.feed("produce txn --transactional-id valid", "x\ny\n")
		c.awaits("consume txn --read-committed", "y")
		c.printsExactly("consume txn -X isolation.level=read_committed", "x\ny\n", "")
		c.printsExactly("consume txn --last 3 --read-committed", "x\ny\n", "")
		c.printsExactly("consume txn --last 3", "x\ny\n", "")
		c.printsExactly("consume txn --last 3 --read-committed=false", "open\nx\ny\n", "")
		c.printsExactly("consume -C -t txn -e", "x\ny\n", "")
	})
}

// A commit counts as failed only if the broker refuses the first request for it.
func TestProduceReportsTheOutcomeOfACommit(t *testing.T) {
	t.Parallel()
	for _, v := range []struct {
		lost   int
		answer *kerr.Error
		want   string
	}{
		{0, kerr.ProducerFenced, "nothing was committed"},
		{1, kerr.ProducerFenced, "outcome of the transaction is unknown"},
		{0, kerr.UnknownServerError, "outcome of the transaction is unknown"},
	} {
		fake, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(1, "t"))
		testkit.Must(t, err)
		t.Cleanup(fake.Close)
		lost := v.lost
		fake.ControlKey(int16(kmsg.EndTxn), func(req kmsg.Request) (kmsg.Response, error, bool) {
			fake.KeepControl()
			if lost > 0 {
				lost--
				return nil, io.EOF, true
			}
			resp := req.ResponseKind().(*kmsg.EndTxnResponse)
			resp.ErrorCode = v.answer.Code
			return resp, nil, true
		})
		code, said := commands{t, fake.ListenAddrs()[0]}.send("t --transactional-id x", "a\n")
		if code == 0 || !strings.Contains(said, v.want) {
			t.Errorf("%+v: exit code %d: %s", v, code, said)
		}
	}
}
