package meta

import (
	"errors"
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
)

func TestPolicies(t *testing.T) {
	img := atLevel(t, QueuesLevel)
	img = applied(t, img, queueTopic(1, "plain", `{}`))
	img = applied(t, img, queueTopic(2, "quorum", `{"arguments":{"x-queue-type":"quorum"}}`))
	img = applied(t, img, queueTopic(3, "other", `{}`))
	if name, definition := img.PolicyOf(img.Topic("plain")); name != "" || definition != nil {
		t.Errorf("%s: %v", name, definition)
	}
	for name, p := range map[string]QueuePolicy{
		"low":    {Pattern: "", ApplyTo: "all", Priority: 1, Definition: `{"max-length":1}`},
		"a wins": {Pattern: "^(quorum|plain)$", ApplyTo: "queues", Priority: 5, Definition: `{"message-ttl":2000}`},
		"b":      {Pattern: "", ApplyTo: "queues", Priority: 5, Definition: `{"max-length":9}`},
		"x":      {Pattern: "", ApplyTo: "exchanges", Priority: 9, Definition: `{"alternate-exchange":"lost"}`},
		"quorum": {Pattern: "", ApplyTo: "quorum_queues", Priority: 9, Definition: `{"max-length":2}`},
	} {
		if err := p.Check(); err != nil {
			t.Errorf("%s: %v", name, err)
		}
		img = applied(t, img, SetPolicy{Name: QueueName{"/", name}, Policy: p})
	}
	for _, img := range []*Image{img, reread(t, img)} {
		for queue, want := range map[string]string{"plain": "a wins map[message-ttl:2000]", "quorum": "quorum map[max-length:2]", "other": "b map[max-length:9]"} {
			if name, definition := img.PolicyOf(img.Topic(queue)); fmt.Sprint(name, " ", definition) != want {
				t.Errorf("queue %s has the policy %s: %v", queue, name, definition)
			}
		}
		if a := img.AlternateExchange(QueueName{"/", "any"}); a != "lost" {
			t.Errorf("alternate exchange %q", a)
		}
	}
	for _, p := range []QueuePolicy{
		{Pattern: "(", ApplyTo: "all", Definition: `{"max-length":1}`},
		{Pattern: "a", ApplyTo: "topics", Definition: `{"max-length":1}`},
		{Pattern: "a", ApplyTo: "all", Definition: `{}`},
		{Pattern: "a", ApplyTo: "all", Definition: `[1]`},
		{Pattern: "a", ApplyTo: "all", Definition: `{"key-of-a-plugin":"all"}`},
		{Pattern: "(?:a?a?a?a?){1000}", ApplyTo: "all", Definition: `{"max-length":1}`},
		{Pattern: "a", ApplyTo: "all", Definition: `{"queue-type":"quorum"}`},
		{Pattern: "a", ApplyTo: "all", Definition: `{"max-length":"1"}`},
	} {
		if err := p.Check(); !errors.Is(err, &Error{Code: kerr.InvalidConfig.Code}) {
			t.Errorf("%+v: %v", p, err)
		}
	}
}
