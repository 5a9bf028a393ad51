package clitest

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cli"
	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// follow runs consume --follow until the test ends. The result waits until the output so far equals a text.
func (c commands) follow(line string) (await func(string)) {
	var out, stderr testkit.Buffer
	ended := make(chan int, 1)
	args := strings.Fields("balsa consume --follow -b " + c.addr + " " + line)
	go func() { ended <- cli.Run(c.t.Context(), args, strings.NewReader(""), &out, &stderr) }()
	c.t.Cleanup(func() { <-ended })
	return func(want string) {
		testkit.UntilOK(c.t, line, func() error {
			if out.String() != want {
				return fmt.Errorf("got %q and %q, want %q", out.String(), stderr.String(), want)
			}
			return nil
		})
	}
}

func TestConsumeOptions(t *testing.T) {
	t.Parallel()
	address := testBroker(t, nil)
	t.Run("last", func(t *testing.T) {
		c := commands{t, address}
		c.must("topic create last -p 4")
		var input strings.Builder
		begin := time.Now().Add(-time.Hour).UnixMilli()
		for i, p := range "0120111112" {
			fmt.Fprintf(&input, `{"partition":%c,"key":%d,"value":%d,"ts":%d}`, p, i%3, i, begin+int64(i))
		}
		c.feed("produce last -i json", input.String())
		for flags, want := range map[string]string{
			"1": "9", "7": "3456789", "99": "0123456789", "3 --key 0": "369", "2 -p 0,2": "39", "1 --grep 1": "1",
			"2 --until 1": "12", "1 -p 3": "",
		} {
			c.printsExactly("consume last --format %v --last "+flags, want, "")
		}
		c.fails("consume last --last 1 --group g", base.ExitUsage, "cannot be combined")
		await := c.follow("last --last 2 --format %t/%p=%v;")
		await("last/1=8;last/2=9;")
		c.feed("produce last -p 3", "new")
		await("last/1=8;last/2=9;last/3=new;")
	})
	t.Run("offsets out of range", func(t *testing.T) {
		c := commands{t, address}
		c.feed("produce trimmed", "0\n1\n2\n3\n")
		c.must("group reset-offsets late --topic trimmed --to-offset 1 --execute")
		c.must("topic trim trimmed --before 3 --yes")
		c.awaits("consume trimmed -n 1", "3")
		c.printsExactly("consume trimmed --from 1", "3\n", "offset 1 was deleted; starting at offset 3")
		c.printsExactly("consume trimmed --from 4", "", "")
		c.printsExactly("consume trimmed --from 5", "", "offset 5 is beyond the end")
		c.printsExactly("consume trimmed --group late -n 1", "3\n", "offsets 1 to 2 were deleted")
	})
	t.Run("formats", func(t *testing.T) {
		c := commands{t, address}
		c.feed("produce formats -k k", "tea")
		asJSON := c.must("consume formats -o json")
		c.printsExactly("consume formats --format json", asJSON, "")
		c.printsExactly("consume formats --format %v -o json", asJSON, "--format has no effect")
		c.printsExactly("consume formats --format %v{hex},%v{base64} -K:", "746561,dGVh", "--key-separator has no")
		c.printsExactly("consume formats --property key.separator=:", "k:tea\n", "without print.key=true")
		c.notes("produce formats --property=key.separator=:", "without parse.key=true")
		c.printsExactly("consume formats --property print.key=true", "k\ttea\n", "")
		c.printsExactly("consume formats --key a --key k", "tea\n", "--key is given more than once")
		c.fails("consume formats --group g --format yaml", base.ExitUsage, "expects a template")
		c.fails("topic consume formats -f json", base.ExitNotFound, "-o json")
		c.fails("get jobs --ack --format yaml", base.ExitUsage, "expects a template")
	})
	t.Run("new topics", func(t *testing.T) {
		c := commands{t, address}
		c.feed("produce ev-a", "a")
		c.must("config set --group shared share.auto.offset.reset=earliest")
		c.must("group reset-offsets members --topic ev-a --to-start --execute")
		all := []func(string){
			c.follow("ev-* -g members --from end"), c.follow("ev-* --share-group shared"), c.follow("ev-* -p 0"),
		}
		for _, await := range all {
			await("a\n")
		}
		c.feed("produce ev-b", "b")
		for _, await := range all {
			await("a\nb\n")
		}
	})
}

func TestConsumeCompactedPartitionBesideAnOfflineOne(t *testing.T) {
	t.Parallel()
	fake, err := kfake.NewCluster(kfake.NumBrokers(1))
	testkit.Must(t, err)
	t.Cleanup(fake.Close)
	c := commands{t, fake.ListenAddrs()[0]}
	c.must("topic create t -p 2 -r 1 -c cleanup.policy=compact")
	c.feed("produce t -p 0 -K :", "a:1\nb:2\n"+strings.Repeat("c:old\n", 50)+"c:3\n")
	c.feed("produce t -p 0 -K :", "d:4\n")
	fake.Compact()
	req := kmsg.NewPtrMetadataRequest()
	metadata, err := req.RequestWith(t.Context(), c.client())
	testkit.Must(t, err)
	for i, p := range metadata.Topics[0].Partitions {
		if p.Partition == 1 {
			p.Leader, p.ErrorCode = -1, kerr.LeaderNotAvailable.Code
			metadata.Topics[0].Partitions[i] = p
		}
	}
	fake.ControlKey(int16(kmsg.Metadata), func(req kmsg.Request) (kmsg.Response, error, bool) {
		fake.KeepControl()
		resp := *metadata
		resp.Version = req.GetVersion()
		return &resp, nil, true
	})
	for flags, want := range map[string]string{"": "1234", "--last 3": "234", "--from -3": "234"} {
		c.printsExactly("consume t -p 0 --format %v "+flags, want, "")
	}
	if code, out, _ := c.run("consume t --last 3 --timeout 200ms"); code == 0 {
		t.Errorf("the last records are unknown without partition 1, but got %q", out)
	}
}
