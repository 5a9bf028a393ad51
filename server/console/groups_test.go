package console_test

import (
	"net/http"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/internal/testkit"
)

func TestPagesSayThatALagIsPartlyUnknown(t *testing.T) {
	t.Parallel()
	b := start(t)
	b.fill("orders", "billing", "jobs", "text") // The group commits only in partition 0.
	unread := &kgo.Record{Topic: "orders", Partition: 1}
	testkit.Must(t, b.kafka.ProduceSync(t.Context(), unread).FirstErr())
	for _, page := range []string{"groups", "group?group=billing", "topic-groups?topic=orders"} {
		b.expect(page, b.send("GET", "/console/"+page, ""), http.StatusOK, "unknown in 1 partition")
	}
}
