package management

import (
	"net/http"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/cluster/admin"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// An import cannot declare the half queue of a RocketMQ producer group, and would fail as a whole.
func TestExportLeavesOutTheQueuesOfBrokers(t *testing.T) {
	server, node := startNode(t, nil)
	q := meta.Queue{
		Name: "%HALF%shop", Durable: true, BrokerOnly: true,
		Arguments: map[string]any{meta.ForwardExchange: "", meta.HalfCheck: "%CHECK%shop"},
	}
	spec := admin.TopicSpec{Name: "half", Partitions: 1, ReplicationFactor: -1, Configs: q.TopicConfigs()}
	name, value := q.Config()
	spec.Configs[name] = value
	_, errs := node.Admin.CreateTopics(t.Context(), []admin.TopicSpec{spec}, false)
	testkit.Must(t, errs[0])

	_, exported := request(t, server, "GET /api/definitions")
	status, body := request(t, server, "POST /api/definitions "+string(exported))
	if status != http.StatusNoContent || strings.Contains(string(exported), "HALF") {
		t.Errorf("the import of %s gives %d %s", exported, status, body)
	}
}
