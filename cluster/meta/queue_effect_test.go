package meta

import (
	"fmt"
	"maps"
	"testing"
)

func TestArgumentsWithoutEffectAreAcceptedAndNamed(t *testing.T) {
	img := atLevel(t, TrustLevel)
	policy := QueuePolicy{Pattern: "", ApplyTo: "all", Definition: `{"ha-mode":"exactly","ha-params":2,"max-length":5,"max-age":"1h"}`}
	if err := policy.Check(); err != nil {
		t.Fatal(err)
	}
	img = applied(t, img, SetPolicy{Name: QueueName{"/", "old"}, Policy: policy})
	if got := fmt.Sprint(PolicyNoEffect(policy.parsed().Values())); got != "[ha-mode ha-params]" {
		t.Errorf("of the policy: %s", got)
	}
	for i, c := range []struct{ setting, arguments, want string }{
		{
			QueueConfig, `"x-ha-policy":"all","x-max-in-memory-length":0,"x-quorum-target-group-size":3,"x-expires":5,"note":1`,
			"[note x-ha-policy x-max-in-memory-length x-quorum-target-group-size ha-mode ha-params max-age]",
		},
		{QueueConfig, `"x-consumer-timeout":"soon"`, "[x-consumer-timeout ha-mode ha-params max-age]"},
		{QueueConfig, `"x-forward-exchange":"x","x-ha-policy":"all"`, "[x-ha-policy ha-mode ha-params max-age max-length]"},
		{StreamConfig, `"x-stream-filter-size-bytes":32,"x-consumer-timeout":5`, "[x-stream-filter-size-bytes ha-mode ha-params max-length]"},
	} {
		name := fmt.Sprint("q", i)
		configs := map[string]string{c.setting: `{"durable":true,"arguments":{` + c.arguments + `}}`}
		img = applied(t, img, CreateTopic{ID: TopicID{byte(i + 1)}, Name: name, Partitions: [][]int32{{0}}, Configs: configs})
		if err := img.Topic(name).Queue.Check(); err != nil {
			t.Error(err)
		}
		if got := fmt.Sprint(img.NoEffect(img.Topic(name))); got != c.want {
			t.Errorf("%s: %s, want %s", c.arguments, got, c.want)
		}
	}
	arguments := map[string]any{"x-expires": 1, AlternateArgument: "a", HashHeaderArgument: "h"}
	if got := fmt.Sprint(ExchangeNoEffect("fanout", arguments), ExchangeNoEffect(HashExchange, arguments)); got != "[hash-header x-expires] [x-expires]" {
		t.Errorf("of exchanges: %s", got)
	}
}

func TestSegmentSizeOfAStreamIsClamped(t *testing.T) {
	for size, want := range map[int64]string{100: "1048576", 5 << 20: "5242880", 3_000_000_000: "2147483647"} {
		q := Queue{Stream: true, Durable: true, Arguments: map[string]any{"x-stream-max-segment-size-bytes": size}}
		if got := q.TopicConfigs()["segment.bytes"]; got != want || q.Check() != nil {
			t.Errorf("%d gives %s, want %s; %v", size, got, want, q.Check())
		}
	}
}

func TestPoliciesLimitDeclaredStreamsOnly(t *testing.T) {
	for level, want := range map[int16]string{TrustLevel - 1: "-1 1000", TrustLevel: "500 1000"} {
		img := atLevel(t, level)
		policy := QueuePolicy{ApplyTo: "queues", Definition: `{"max-length-bytes":500,"max-age":"1h"}`}
		img = applied(t, img, SetPolicy{Name: QueueName{"/", "cap"}, Policy: policy})
		own := map[string]string{"retention.bytes": "-1", "retention.ms": "1000"}
		img = applied(t, img, CreateTopic{ID: TopicID{1}, Name: "topic", Partitions: [][]int32{{0}}, Configs: maps.Clone(own)})
		own[StreamConfig] = `{"durable":true}`
		img = applied(t, img, CreateTopic{ID: TopicID{2}, Name: "stream", Partitions: [][]int32{{0}}, Configs: own})
		for name, want := range map[string]string{"stream": want, "topic": "-1 1000"} {
			if c := img.EffectiveConfigs(img.Topic(name)); c["retention.bytes"]+" "+c["retention.ms"] != want {
				t.Errorf("level %d: the %s has %v, want %s", level, name, c, want)
			}
		}
	}
}

func TestStoredPatternThatIsTooLargeIsEvaluatedOnce(t *testing.T) {
	policy := QueuePolicy{Pattern: "(?:a?a?a?a?){1000}b", ApplyTo: "all", Definition: `{"alternate-exchange":"lost"}`}
	img := reread(t, applied(t, atLevel(t, QueuesLevel), SetPolicy{Name: QueueName{"/", "p"}, Policy: policy}))
	for range 2 {
		if got := img.AlternateExchange(QueueName{"/", "b"}); got != "lost" {
			t.Fatalf("the alternate exchange is %q", got)
		}
		img.Policies.Get(QueueName{"/", "p"}).matches = nil // a second evaluation would find nothing
	}
}
