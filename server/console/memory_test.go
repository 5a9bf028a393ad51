package console_test

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/internal/memory"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/server/console"
)

func TestPageDoesNotExpandABatchBeyondTheMemoryLimit(t *testing.T) {
	t.Parallel()
	b := start(t)
	b.createTopic("zeros", 1)
	client := b.client(kgo.ProducerBatchCompression(kgo.ZstdCompression()))
	zeros := &kgo.Record{Topic: "zeros", Value: make([]byte, 17<<20)}
	testkit.Must(t, client.ProduceSync(t.Context(), zeros).FirstErr())

	var ample, small console.Messages
	b.get("messages?topic=zeros", &ample)
	if len(ample.Messages) != 1 {
		t.Errorf("with ample memory, a page has %d records and the problems %q, want 1",
			len(ample.Messages), ample.Problems)
	}

	b.server.Services().Node.Memory().Resize(192<<20, memory.State{})
	b.get("messages?topic=zeros", &small)
	problems := strings.Join(small.Problems, " ")
	if len(small.Messages) > 0 || !strings.Contains(problems, "too large") {
		t.Errorf("with little memory, a page has %d records and the problems %q, want a refusal",
			len(small.Messages), problems)
	}
}
