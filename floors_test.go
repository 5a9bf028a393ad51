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

// floors ranks the packages, from the ground up. A name stands for the package and all below it, but for those that have a place of
// their own. A package imports only packages of lower floors, or of its own name. The three front doors of one floor never import
// each other.
var floors = [][]string{
	{"config", "protocol", "internal", "docs"}, // these import no other package of ours
	{"segment"},
	{"partition"},
	{"cluster/meta", "cluster/plan", "cluster/transport", "cluster/votes", "cluster/wire"},
	{"api"}, // the types and the client of the HTTP API
	{"cluster/controller"},
	{"cluster/datadir", "cluster/timing"},
	{"cluster/gossip"},
	{"cluster/leaders"},
	{"cluster/failover"},
	{"cluster"}, // the replicas of this broker, and what happens to them
	{"queue/ledger", "queue/message", "queue/refusal"},
	{"queue/deadletter", "queue/host", "queue/router"},
	{"queue/rpc"},
	{"queue/options"},
	{"queue/topology"},
	{"queue/producer", "queue/consumer", "queue/leader"}, // they reach each other only through rpc and small interfaces
	{"queue/inspect"},
	{"queue"},
	{"queue/share", "queue/queuetest"},
	{"coordinator", "auth"},
	{"listener"}, // what the front doors share: sockets, limits, quotas
	{"kafka", "amqp", "admin"},
	{"operations"}, // a client of the front doors
	{"console"},
	{"server"},
	{"cli/clientconf"},
	{"cli/base"},
	{"cli/recordio"},
	{"cli/topic", "cli/records", "cli/queue", "cli/cluster", "cli/access", "cli/bench", "cli/serve"}, // the commands
	{"cli"},
	{""}, // main
	{"integration", "examples"},
	{"docs/commandtest"}, // runs the commands of the manual
}

// forClients lists all that the clients api and operations may import. These packages hold data and algorithms, and no
// part of a running broker.
var forClients = []string{"api", "cluster/meta", "cluster/plan", "config", "internal", "protocol"}

// storeAMQP lists the packages below queue that may import AMQP's codec: message properties are stored in that encoding.
var storeAMQP = []string{"queue/message", "queue/deadletter", "queue/queuetest"}

func floorOf(tree string) int {
	return slices.IndexFunc(floors, func(f []string) bool { return slices.Contains(f, tree) })
}

// tree is the name in floors that a package of this module belongs to: "cluster/meta" for itself, "kafka" for all below kafka, ""
// for main. Of a package that is on no floor it is the top folder.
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
		// A test may stand on a higher floor than what it tests, never on a front door from the side.
		for _, imported := range append(p.TestImports, p.XTestImports...) {
			if strings.HasPrefix(imported, module) && floorOf(tree(imported)) == floorOf(from) && tree(imported) != from {
				t.Errorf("%s: its test imports %s of the same floor", p.ImportPath, imported)
			}
		}
	}
}

// refuse says why a package of the tree from may not import a package; "" when it may.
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
		return "" // internal holds what everyone may use
	case lower >= upper, (from == "api" || from == "operations") && !slices.Contains(forClients, to):
		return "may not import " + imported
	}
	return ""
}

// The three front doors never meet, and no leaf stands on another: the check itself, on imports that must not be.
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
