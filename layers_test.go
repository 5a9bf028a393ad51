package main

import (
	"os/exec"
	"path"
	"slices"
	"strings"
	"testing"
)

const module = "github.com/balsa-broker/balsa"

// chain orders the top-level directories. A package may import only what stands to the right of it. Directories
// that share a position do not import each other. "." is the package in the directory itself, here main.
const chain = "integration examples deploy > . > cli balsatest > server > service > client > cluster > partition > " +
	"segment > protocol config > internal docs"

// layers orders the contents of directories in the same way. Directories without an entry have no inner order.
var layers = map[string]string{
	"": chain,
	"cli": "clitest > . > topic records queue cluster access bench serve backup mirror schema zeromq > sender > " +
		"recordio profile > base > container",
	"server":          "servertest > . > console > kafka amqp amqp10 rocketmq zeromq admin > amqpconn > listener",
	"server/rocketmq": "grpc > . > members offsets traffic rocketmqtest",
	"service": "gateway > rocketmq > schema > mirror backup storemaint link > " +
		"coordinator auth quota usage > queue",
	// The producer, the consumer and the leader communicate only through rpc and small interfaces.
	"service/queue": "share queuetest > . > inspect > producer consumer leader > topology > options wake > rpc > " +
		"rules > deadletter host keyindex router > ledger message refusal",
	"service/link":     ". > definition",
	"service/gateway":  "gatewaytest > .",
	"service/rocketmq": "search pop > reader > records",
	"service/schema":   ". > rest > registry > topiclog > validate > store serde > parser > format frame",
	"client":           "operations amqpclient",
	"cluster": "clustertest > testbed > . > " +
		"admin safety membership opener witness > upkeep sleep > locate > temporary lease clock > peers > " +
		"metaclient storage > moves repair > replica > failover > leaders > gossip trust > " +
		"calls datadir health timing > controller > api > meta plan transport votes wire",
	"segment": ". tiered > remote",
}

// exceptions maps a directory to one package that it may import despite the inner order.
var exceptions = map[string]string{
	"service/queue": "service/schema/validate", // checks published messages
}

// testExceptions lists what the tests of a package may import from its own layer.
var testExceptions = map[string][]string{
	"cluster/moves":    {"cluster/repair"}, // the model interleaves moves and repairs
	"docs/commandtest": {"internal/testkit"},
}

// forClients lists all that cluster/api and the packages in client may import: data types and algorithms, but no part
// of a running broker.
var forClients = []string{"cluster/api", "cluster/meta", "cluster/plan", "config", "internal", "protocol"}

// storeAMQP lists the packages of the queue engine that may import AMQP's codec, in which message properties are stored.
var storeAMQP = []string{"service/queue/message", "service/queue/deadletter", "service/queue/queuetest"}

func TestLayers(t *testing.T) {
	const format = `{{.ImportPath}} {{join .Imports " "}};{{join .TestImports " "}} {{join .XTestImports " "}}`
	out, err := exec.CommandContext(t.Context(), "go", "list", "-f", format, "./...").Output()
	if err != nil {
		t.Fatalf("go list: %v", err)
	}
	for line := range strings.Lines(string(out)) {
		product, tests, _ := strings.Cut(line, ";")
		packages := strings.Fields(product)
		from := strings.TrimPrefix(strings.TrimPrefix(packages[0], module), "/")
		for _, imported := range packages[1:] {
			if to, ours := strings.CutPrefix(imported, module+"/"); ours && !mayImport(from, to) {
				t.Errorf("%s may not import %s, or one of them is missing in layers", from, to)
			}
		}
		// A test may import higher layers, but no other package of its own layer.
		for imported := range strings.FieldsSeq(tests) {
			if to, ours := strings.CutPrefix(imported, module+"/"); ours && to != from && shareLayer(from, to) &&
				!within(to, testExceptions[from]...) {
				t.Errorf("a test of %s imports %s of the same layer", from, to)
			}
		}
	}
}

func mayImport(from, to string) bool {
	switch {
	case within(from, "cluster/api", "client") && !within(to, forClients...):
		return false
	case isFrontEnd(from) && within(to, engineParts...):
		return false
	case within(from, "service/queue") && to == "protocol/amqp":
		return within(from, storeAMQP...)
	}
	dir, a, b := diverge(from, to)
	order, ordered := layers[dir]
	upper, lower := position(order, a), position(order, b)
	return !ordered || exceptions[path.Join(dir, a)] == to || (0 <= upper && upper < lower)
}

func shareLayer(from, to string) bool {
	dir, a, b := diverge(from, to)
	layer := position(layers[dir], a)
	return layer >= 0 && layer == position(layers[dir], b) && !mayImport(from, to)
}

// diverge returns the directory in which the paths of two different packages diverge, and their names in it.
func diverge(from, to string) (dir, fromName, toName string) {
	a, b := strings.Split(strings.TrimPrefix(from+"/.", "/"), "/"), strings.Split(to+"/.", "/")
	for a[0] == b[0] {
		dir, a, b = path.Join(dir, a[0]), a[1:], b[1:]
	}
	return dir, a[0], b[0]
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
		{"server/kafka", "service/queue/producer"},
		{"cli/topic", "cli/queue"},
		{"client/operations", "cluster"},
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
