package stored

import (
	"testing"

	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/protocol/amqp10"
	"github.com/balsa-broker/balsa/protocol/amqp10/amqp10test"
)

// annotated is a queue with one AMQP 1.0 message, which has two annotations. The sender's annotation is stored in the
// record. A receiver has added the other one, which is stored in the ledger.
const annotated = "annotated"

// fillAnnotations writes what verifyAnnotations expects. It needs the virtual host of fillQueues.
func fillAnnotations(t *testing.T, broker string) {
	c, err := amqp10test.Dial(broker, amqp10test.Options{VHost: vhost})
	testkit.Must(t, err)
	defer c.Close()
	testkit.Must(t, c.Manage("PUT", "/queues/"+annotated, amqp10.Map{"durable", true}))

	annotations := amqp10test.Section(amqp10.DescribesMessageAnnotations, amqp10.Map{amqp10.Symbol("x-origin"), "till"})
	testkit.Must(t, c.Publish("/queues/"+annotated, annotations, amqp10test.Data([]byte("receipt"))))

	link, err := c.Receiver(annotated)
	testkit.Must(t, err)
	d, err := link.Receive()
	testkit.Must(t, err)
	link.Settle(d.ID, amqp10test.Modified(true, "x-reason", "no paper"))

	// The second delivery shows that the annotation is committed.
	_, err = link.Receive()
	testkit.Must(t, err)
}

func verifyAnnotations(t *testing.T, broker string) {
	c, err := amqp10test.Dial(broker, amqp10test.Options{VHost: vhost})
	testkit.Must(t, err)
	defer c.Close()
	link, err := c.Receiver(annotated)
	testkit.Must(t, err)
	d, err := link.Receive()
	testkit.Must(t, err)

	if body := d.Value().Text(); body != "receipt" {
		t.Errorf("queue %s has the message %q, want receipt", annotated, body)
	}
	for name, want := range map[string]string{"x-origin": "till", "x-reason": "no paper"} {
		if got := d.Annotations.Get(name).Text(); got != want {
			t.Errorf("the annotation %s is %q, want %q", name, got, want)
		}
	}
}
