package meta

import "testing"

func TestPolicyAppliesToRocketMQOnlyByName(t *testing.T) {
	const stream = `,"arguments":{"x-queue-type":"stream"}}`
	img := atLevel(t, ClosedLevel)
	for i, name := range []string{"%RETRY%g", "d%orders", "log"} {
		c := queueTopic(byte(i+1), "s"+string(rune('0'+i)), "")
		delete(c.Configs, QueueConfig)
		c.Configs[StreamConfig] = `{"name":"` + name + `"` + stream
		img = applied(t, img, c)
	}
	for i, name := range []string{"%DLQ%g", "%DELAY%%RETRY%g", "jobs", "%DLQ%jobs"} {
		img = applied(t, img, queueTopic(byte(i+10), "q"+string(rune('0'+i)), `{"name":"`+name+`"}`))
	}
	set := func(name, pattern string) {
		policy := QueuePolicy{Pattern: pattern, ApplyTo: "all", Definition: `{"max-length-bytes":1}`}
		img = applied(t, img, SetPolicy{Name: QueueName{"/", name}, Policy: policy})
	}
	set("all", ".*")
	set("named", "^%DLQ%g$")
	for queue, want := range map[string]string{
		"%RETRY%g": "", "d%orders": "", "%DELAY%%RETRY%g": "", "%DLQ%g": "named", "log": "all", "%DLQ%jobs": "",
	} {
		if got, _ := img.PolicyOf(img.Queue("/", queue)); got != want {
			t.Errorf("%s has the policy %q, want %q", queue, got, want)
		}
	}
}

func TestPolicyAppliesToTheFailedRecordsOfATopicOnlyByName(t *testing.T) {
	img := applied(t, atLevel(t, KeptLevel), queueTopic(1, "q", `{"name":"%FAILED%renders"}`))
	for _, c := range []struct{ pattern, want string }{{".*", ""}, {"^%FAILED%", "p"}} {
		policy := QueuePolicy{Pattern: c.pattern, ApplyTo: "all", Definition: `{"dead-letter-exchange":"shared"}`}
		img = applied(t, img, SetPolicy{Name: QueueName{"/", "p"}, Policy: policy})
		if got, _ := img.PolicyOf(img.Queue("/", "%FAILED%renders")); got != c.want {
			t.Errorf("with the pattern %s, the queue has the policy %q, want %q", c.pattern, got, c.want)
		}
	}
}

func TestPolicyAppliesToDeadLettersOnlyIfItNamesThem(t *testing.T) {
	for _, c := range []struct {
		level               int16
		pattern, want, lost string
	}{
		{KeptLevel, "^[^s]", "", "p"},
		{KeptLevel, "^(?!secret)", "", "p"},
		{KeptLevel, "secret", "", "p"},
		{KeptLevel, "^%DLQ%|secret", "p", ""},
		{KeptLevel, "^%DLQ%", "p", ""},
		{KeptLevel - 1, "^[^s]", "p", "p"},
	} {
		policy := QueuePolicy{Pattern: c.pattern, ApplyTo: "all", Definition: `{"message-ttl":1}`}
		img := applied(t, atLevel(t, c.level), queueTopic(1, "q", `{"name":"%DLQ%secret"}`))
		img = applied(t, img, SetPolicy{Name: QueueName{"/", "p"}, Policy: policy})
		letters := img.Queue("/", "%DLQ%secret")
		got, _ := img.PolicyOf(letters)
		if lost := img.PolicyLostAtKeptLevel(letters); got != c.want || lost != c.lost {
			t.Errorf("the queue has the policy %q, and the upgrade names %q, want %+v", got, lost, c)
		}
	}
}
