package main

import (
	"encoding/json"
	"errors"
	"io"
	"os/exec"
	"slices"
	"strings"
	"testing"
)

const module = "github.com/balsa-broker/balsa"

// floors lists the layers (floors) of packages, lowest first. Each name covers a package and its subpackages, except
// subpackages that are listed separately. A package may import only packages on lower floors and packages covered by
// the same name. In particular, the protocol servers kafka, amqp and admin never import each other.
var floors = [][]string{
	{"config", "protocol", "internal", "docs"}, // these import no other package of ours
	{"schema/format", "schema/frame"},
	{"schema/parser"},
	{"schema/store", "schema/serde"},
	{"remote"},
	{"segment", "tiered"},
	{"partition"},
	{"cluster/meta", "cluster/plan", "cluster/transport", "cluster/votes", "cluster/wire"},
	{"api"}, // the types and the client of the HTTP API
	{"cluster/controller"},
	{"cluster/calls", "cluster/datadir", "cluster/health", "cluster/timing"},
	{"cluster/gossip"},
	{"cluster/leaders"},
	{"cluster/failover"},
	{"cluster"}, // manages the replicas of this broker
	{"schema/validate"},
	{"queue/ledger", "queue/message", "queue/refusal"},
	{"queue/deadletter", "queue/host", "queue/keyindex", "queue/router"},
	{"queue/rpc"},
	{"queue/options"},
	{"queue/topology"},
	// These packages communicate only through queue/rpc and small interfaces.
	{"queue/producer", "queue/consumer", "queue/leader"},
	{"queue/inspect"},
	{"queue"},
	{"queue/share", "queue/queuetest"},
	{"coordinator", "auth"},
	{"mirror", "backup", "keeper"},
	{"listener"}, // shared by the protocol servers: sockets, limits, quotas
	{"schema"},
	{"rocketmq/records", "rocketmq/members", "rocketmq/offsets", "rocketmq/traffic", "rocketmq/rocketmqtest"},
	{"rocketmq/reader", "rocketmq/search"},
	{"kafka", "amqp", "admin", "rocketmq"},
	{"operations"}, // a client of the protocol servers
	{"console"},
	{"server"},
	{"cli/container"},
	{"cli/base", "balsatest"},
	{"cli/recordio", "cli/profile"},
	{"cli/topic", "cli/records", "cli/queue", "cli/cluster", "cli/access", "cli/bench", "cli/serve", "cli/backup", "cli/mirror", "cli/schema"}, // the commands
	{"cli"},
	{""}, // main
	{"integration", "examples"},
	{"docs/commandtest"}, // runs the commands of the manual
}

// forClients lists the only packages that the client packages api and operations may import. They contain data types
// and algorithms, but no part of a running broker.
var forClients = []string{"api", "cluster/meta", "cluster/plan", "config", "internal", "protocol"}

// storeAMQP lists the packages below queue that may import AMQP's codec: message properties are stored in that encoding.
var storeAMQP = []string{"queue/message", "queue/deadletter", "queue/queuetest"}

func floorOf(tree string) int {
	return slices.IndexFunc(floors, func(f []string) bool { return slices.Contains(f, tree) })
}

// tree returns the name in floors that covers a package of this module. For example, it returns "kafka" for all
// subpackages of kafka, and "" for main. If no name covers the package, it returns the package's top-level directory.
func tree(path string) string {
	path = strings.TrimPrefix(strings.TrimPrefix(path, module), "/")
	for name := path; name != ""; {
		if floorOf(name) >= 0 {
			return name
		}
		i := strings.LastIndexByte(name, '/')
		if i < 0 {
			return name
		}
		name = name[:i]
	}
	return path
}

func TestFloors(t *testing.T) {
	out, err := exec.CommandContext(t.Context(), "go", "list", "-json=ImportPath,Imports,TestImports,XTestImports", "./...").Output()
	if err != nil {
		t.Fatalf("go list: %v", err)
	}
	type listed struct {
		ImportPath                         string
		Imports, TestImports, XTestImports []string
	}
	for decoder := json.NewDecoder(strings.NewReader(string(out))); ; {
		var p listed
		if err := decoder.Decode(&p); errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			t.Fatal(err)
		}
		from := tree(p.ImportPath)
		if floorOf(from) < 0 {
			t.Errorf("%s stands on no floor: add %q to floors", p.ImportPath, from)
			continue
		}
		for _, imported := range p.Imports {
			if msg := refuse(from, imported); msg != "" {
				t.Errorf("%s: %s", p.ImportPath, msg)
			}
		}
		// A test may import packages from higher floors, but not other packages from its own floor.
		for _, imported := range append(p.TestImports, p.XTestImports...) {
			if strings.HasPrefix(imported, module) && floorOf(tree(imported)) == floorOf(from) && tree(imported) != from {
				t.Errorf("%s: its test imports %s of the same floor", p.ImportPath, imported)
			}
		}
	}
}

// refuse returns the reason why the packages covered by the name from may not import a package, or "" if they may.
func refuse(from, imported string) string {
	if imported != module && !strings.HasPrefix(imported, module+"/") {
		return ""
	}
	to := tree(imported)
	switch lower, upper := floorOf(to), floorOf(from); {
	case imported == module+"/protocol/amqp" && strings.HasPrefix(from, "queue") && !slices.Contains(storeAMQP, from):
		return "the queue engine may not import " + imported
	case to == from:
		return ""
	case lower < 0:
		return imported + " stands on no floor"
	case upper == 0 && to == "internal":
		return "" // every package may import internal
	case lower >= upper, (from == "api" || from == "operations") && !slices.Contains(forClients, to):
		return "may not import " + imported
	}
	return ""
}

// TestFloorsRefuse tests the import check itself, with examples of allowed and forbidden imports.
func TestFloorsRefuse(t *testing.T) {
	for _, c := range []struct {
		from, imported string
		refused        bool
	}{
		{"kafka", module + "/admin", true},
		{"admin", module + "/kafka", true},
		{"segment", module + "/partition", true},
		{"config", module + "/protocol/record", true},
		{"cluster", module + "/kafka", true},
		{"kafka", module + "/cli", true},
		{"operations", module + "/kafka", true},
		{"operations", module + "/cluster", true},
		{"operations", module + "/api", false},
		{"api", module + "/partition", true},
		{"cli", module + "/kafka", false},
		{"cli/topic", module + "/cli/queue", true},
		{"cli/base", module + "/cli/topic", true},
		{"cluster", module + "/partition", false},
		{"cluster", module + "/cluster/failover", false},
		{"cluster/failover", module + "/cluster", true},
		{"cluster/gossip", module + "/cluster/leaders", true},
		{"cluster/votes", module + "/cluster/meta", true},
		{"cluster/meta", module + "/queue/router", true},
		{"queue/leader", module + "/amqp", true},
		{"queue/share", module + "/kafka", true},
		{"queue/topology", module + "/protocol/amqp", true},
		{"queue/message", module + "/protocol/amqp", false},
		{"queue/leader", module + "/queue/consumer", true},
		{"queue/producer", module + "/queue", true},
		{"kafka", module + "/coordinator/group", false},
		{"segment", module + "/internal/vfs", false},
		{"segment", "github.com/hashicorp/raft", false},
	} {
		if got := refuse(c.from, c.imported) != ""; got != c.refused {
			t.Errorf("%s imports %s: refused %v, want %v", c.from, c.imported, got, c.refused)
		}
	}
}
