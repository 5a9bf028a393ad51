package meta

import "testing"

// withQueuesOfEachType returns an image with the queues classic, quorum and stream.
func withQueuesOfEachType(t *testing.T, level int16) *Image {
	img := applied(t, atLevel(t, level), queueTopic(1, "classic", `{}`))
	img = applied(t, img, queueTopic(2, "quorum", `{"arguments":{"x-queue-type":"quorum"}}`))
	configs := map[string]string{StreamConfig: `{"durable":true}`}
	return applied(t, img, CreateTopic{ID: TopicID{3}, Name: "stream", Partitions: [][]int32{{0}}, Configs: configs})
}

func TestQueueSkipsAPolicyWithAKeyOfAnotherType(t *testing.T) {
	for _, c := range []struct{ definition, queue, skipped string }{
		{`{"max-age":"7D"}`, "classic", "max-age"},
		{`{"max-age":"7D"}`, "quorum", "max-age"},
		{`{"max-age":"7D"}`, "stream", ""},
		{`{"delivery-limit":2}`, "classic", "delivery-limit"},
		{`{"delivery-limit":2}`, "quorum", ""},
		{`{"max-length-bytes":9,"overflow":"reject-publish"}`, "stream", "overflow"},
		{`{"max-length":9,"ha-mode":"all"}`, "quorum", "ha-mode"},
		{`{"max-length":9,"ha-mode":"all"}`, "classic", ""},
	} {
		for _, level := range []int16{KeptLevel - 1, KeptLevel} {
			img, high := withQueuesOfEachType(t, level), QueueName{"/", "high"}
			low := QueuePolicy{ApplyTo: "all", Definition: `{"max-length-bytes":100}`}
			img = applied(t, img, SetPolicy{QueueName{"/", "low"}, low})
			img = applied(t, img, SetPolicy{high, QueuePolicy{ApplyTo: "all", Priority: 1, Definition: c.definition}})
			queue := img.Topic(c.queue)

			want, wantKey := "high", ""
			if level == KeptLevel && c.skipped != "" {
				want, wantKey = "low", c.skipped
			}
			if got, _ := img.PolicyOf(queue); got != want || img.SkippedKey(queue, high) != wantKey {
				t.Errorf("level %d, %s: the %s queue has the policy %q and skips %q, want %q and %q",
					level, c.definition, c.queue, got, img.SkippedKey(queue, high), want, wantKey)
			}
			if lost := img.PolicyLostAtKeptLevel(queue); (lost == "high") != (c.skipped != "") {
				t.Errorf("%s: the upgrade takes %q from the %s queue, want high only if it is skipped",
					c.definition, lost, c.queue)
			}
		}
	}
}

func TestSkippingAPolicyWithoutEffectIsNoChange(t *testing.T) {
	policy := QueuePolicy{ApplyTo: "all", Definition: `{"max-length":9,"ha-params":["a"]}`}
	img := applied(t, withQueuesOfEachType(t, KeptLevel-1), SetPolicy{QueueName{"/", "p"}, policy})
	if lost := img.PolicyLostAtKeptLevel(img.Topic("stream")); lost != "" {
		t.Errorf("the upgrade takes the policy %q from a stream on which it has no effect, want none", lost)
	}
}

func TestUpgradeFindsTheLimitsThatItWouldDivide(t *testing.T) {
	wide := queueTopic(4, "wide", `{}`)
	wide.Partitions = [][]int32{{0}, {0}}
	img := applied(t, withQueuesOfEachType(t, KeptLevel-1), wide)
	policy := QueuePolicy{ApplyTo: "queues", Definition: `{"max-length":10}`}
	img = applied(t, img, SetPolicy{QueueName{"/", OperatorPrefix + "cap"}, policy})
	for queue, want := range map[string]string{"wide": "cap", "classic": ""} {
		if got := img.LimitDividedAtKeptLevel(img.Topic(queue)); got != want {
			t.Errorf("the upgrade divides the limit of %q for the queue %s, want %q", got, queue, want)
		}
	}
}

func TestUpgradeFindsTheOverflowThatItWouldReplace(t *testing.T) {
	const refuses = `{"durable":true,"arguments":{"x-queue-type":"quorum","x-overflow":"reject-publish"}}`
	img := applied(t, withQueuesOfEachType(t, KeptLevel-1), queueTopic(4, "refuses", refuses))
	policy := QueuePolicy{ApplyTo: "queues", Definition: `{"overflow":"drop-head"}`}
	img = applied(t, img, SetPolicy{QueueName{"/", "drop"}, policy})
	for queue, want := range map[string]string{"refuses": "drop", "quorum": "", "classic": ""} {
		if got := img.OverflowReplacedAtKeptLevel(img.Topic(queue)); got != want {
			t.Errorf("the upgrade applies the overflow of %q to the queue %s, want %q", got, queue, want)
		}
	}
}

func TestPatternMayBeginWithNegativeLookaheads(t *testing.T) {
	for pattern, names := range map[string]map[string]bool{
		`^(?!tmp\.)`:            {"orders": true, "tmp.1": false, "a.tmp.1": true},
		`^(?!amq\.|(x|y)\)).*s`: {"orders": true, "order": false, "amq.s": false, "y)s": false},
		`^(?![)a])(?!.*z$)\w`:   {"b": true, "a": false, "bz": false},
	} {
		p := QueuePolicy{Pattern: pattern, ApplyTo: "all", Definition: `{"max-length":1}`}
		if err := p.Check(); err != nil {
			t.Errorf("checking %s: %v", pattern, err)
		}
		if p.CheckLevel(atLevel(t, KeptLevel-1)) == nil {
			t.Errorf("%s is accepted while older brokers would ignore it, want a refusal", pattern)
		}
		for name, want := range names {
			if got := p.parsed().matchesName(name); got != want {
				t.Errorf("%s matches %s: %t, want %t", pattern, name, got, want)
			}
		}
	}
	for _, pattern := range []string{`(?!a)b`, `^(?!a)b|c`, `^(?!a`, `^(?!a))(b`, `^b(?!a)`, `^(?!a)*`} {
		if (&QueuePolicy{Pattern: pattern, ApplyTo: "all", Definition: `{"max-length":1}`}).Check() == nil {
			t.Errorf("the pattern %s is accepted, want a refusal", pattern)
		}
	}
}

func TestValuesOfAPolicyAreCheckedAsInRabbitMQ(t *testing.T) {
	for definition, want := range map[string]bool{
		`{"max-age":"0s"}`: false, `{"max-age":"1s"}`: true, `{"delivery-limit":-2}`: true,
		`{"consumer-timeout":0}`: true, `{"consumer-timeout":-1}`: false,
	} {
		if err := (&QueuePolicy{ApplyTo: "all", Definition: definition}).Check(); (err == nil) != want {
			t.Errorf("checking %s returned %v, want it to be accepted: %t", definition, err, want)
		}
	}
}
