package main

import (
	"os/exec"
	"path"
	"slices"
	"strings"
	"testing"
)

// chain orders the top-level directories. A package may import only what stands to the right of it. Directories
// that share a position do not import each other. "." is the package in the directory itself, here main.
const chain = "integration examples deploy > . > cli balsatest > server > service > cluster > partition > segment > " +
	"protocol config > internal docs"

// layers orders the contents of directories in the same way. Directories without an entry have no inner order.
var layers = map[string]string{
	"": chain,
	"cli": "clitest > . > topic records queue cluster access bench serve backup mirror schema > recordio profile > " +
		"base > container",
	"server":          "servertest > . > console > kafka amqp rocketmq admin > listener",
	"server/rocketmq": ". > reader search > records members offsets traffic rocketmqtest",
	"service":         "schema > mirror backup storemaint > coordinator auth > queue",
	// The producer, the consumer and the leader communicate only through rpc and small interfaces.
	"service/queue": "share queuetest > . > inspect > producer consumer leader > topology > options > rpc > " +
		"deadletter host keyindex router > ledger message refusal",
	"service/schema": ". > rest > registry > topiclog > validate > store serde > parser > format frame",
	"cluster": "clustertest > testbed > . operations > moves repair > replica > failover > leaders > gossip > " +
		"calls datadir health timing > controller > api > meta plan transport votes wire",
	"segment": ". tiered > remote",
}

// exceptions maps a directory to one package that it may import despite the inner order.
var exceptions = map[string]string{
	"server/admin":  "server/rocketmq/records", // resets the retries of a redriven message
	"service/queue": "service/schema/validate", // checks published messages
}

// forClients lists all that the client packages cluster/api and cluster/operations may import: data types and
// algorithms, but no part of a running broker.
var forClients = []string{"cluster/api", "cluster/meta", "cluster/plan", "config", "internal", "protocol"}

// storeAMQP lists the packages of the queue engine that may import AMQP's codec, in which message properties are stored.
var storeAMQP = []string{"service/queue/message", "service/queue/deadletter", "service/queue/queuetest"}

func TestLayers(t *testing.T) {
	const module = "github.com/balsa-broker/balsa"
	out, err := exec.CommandContext(t.Context(), "go", "list", "-f", `{{.ImportPath}} {{join .Imports " "}}`, "./...").Output()
	if err != nil {
		t.Fatalf("go list: %v", err)
	}
	for line := range strings.Lines(string(out)) {
		packages := strings.Fields(line)
		from := strings.TrimPrefix(strings.TrimPrefix(packages[0], module), "/")
		for _, imported := range packages[1:] {
			if to, ours := strings.CutPrefix(imported, module+"/"); ours && !mayImport(from, to) {
				t.Errorf("%s may not import %s, or one of them is missing in layers", from, to)
			}
		}
	}
}

func mayImport(from, to string) bool {
	switch {
	case within(from, "cluster/api", "cluster/operations") && !within(to, forClients...):
		return false
	case within(from, "service/queue") && to == "protocol/amqp":
		return within(from, storeAMQP...)
	}
	// The directory in which the two paths diverge decides.
	a, b := strings.Split(strings.TrimPrefix(from+"/.", "/"), "/"), strings.Split(to+"/.", "/")
	dir := ""
	for a[0] == b[0] {
		dir, a, b = path.Join(dir, a[0]), a[1:], b[1:]
	}
	order, ordered := layers[dir]
	upper, lower := position(order, a[0]), position(order, b[0])
	return !ordered || exceptions[path.Join(dir, a[0])] == to || (0 <= upper && upper < lower)
}

// position returns the index of the layer that has a name, or -1.
func position(order, name string) int {
	return slices.IndexFunc(strings.Split(order, ">"), func(layer string) bool {
		return slices.Contains(strings.Fields(layer), name)
	})
}

func within(pkg string, dirs ...string) bool {
	return slices.ContainsFunc(dirs, func(dir string) bool { return strings.HasPrefix(pkg+"/", dir+"/") })
}

func TestLayersRefuse(t *testing.T) {
	for _, forbidden := range [][2]string{
		{"segment", "partition"},
		{"config", "protocol/record"},
		{"service/schema", "server/listener"},
		{"server/kafka", "server/admin"},
		{"server/admin/management", "server/kafka"},
		{"cli/topic", "cli/queue"},
		{"cluster/operations", "cluster"},
		{"cluster/api", "partition"},
		{"cluster/failover", "cluster"},
		{"service/queue/topology", "protocol/amqp"},
		{"service/queue/leader", "service/queue/consumer"},
		{"unlisted", "config"},
		{"cli", "unlisted"},
	} {
		if mayImport(forbidden[0], forbidden[1]) {
			t.Errorf("%s may import %s", forbidden[0], forbidden[1])
		}
	}
}
