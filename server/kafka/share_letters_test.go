package kafka

import "testing"

// Stored acknowledgements are reported as successful, even if the dead letter cannot be written yet.
func TestShareCommitSucceedsWithoutItsDeadLetterTopic(t *testing.T) {
	t.Parallel()
	w := newShareStage(t, nil)
	enabled := map[string]*string{"errors.deadletterqueue.group.enable": new("true")}
	w.createTopic("dlq.t", enabled)
	w.is(w.set("errors.deadletterqueue.topic.name", "dlq.t"), 0)
	_, err := w.adm.DeleteTopic(w.ctx, "dlq.t")
	w.must(err)
	w.produceN(10)
	m := w.join("a")
	m.gets("0-9/1")
	w.is(m.acknowledge(false, acks(0, 0, reject), acks(1, 4, accept)), 0)
	m.gets("", acks(5, 5, reject), acks(6, 9, accept))
	w.stands(0, 2) // the two rejected records wait for the topic
}
