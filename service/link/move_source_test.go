package link

import (
	jsonv2 "encoding/json/v2"
	"testing"

	"github.com/balsa-broker/balsa/internal/testkit"
)

func TestEmptyObjectsOfRabbitMQMayBeLists(t *testing.T) {
	var queues []sourceQueue
	const answer = `[{"name": "a:[]", "message_stats": []}, {"message_stats": {"publish_details": {"rate": 2}}}]`
	testkit.Must(t, jsonv2.Unmarshal([]byte(answer), &queues, erlangJSON))
	if len(queues) != 2 || queues[0].Name != "a:[]" || queues[1].Stats.Publish.Rate != 2 {
		t.Errorf("the queues are %+v", queues)
	}
}
