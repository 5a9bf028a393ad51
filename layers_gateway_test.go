package main

import (
	"fmt"
	"go/ast"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/internal/testkit"
)

// A front end, which is any package below server/, reaches messages only through service/gateway. Imports cannot show
// that, because a front end may ask the same values for offsets or settings. This test therefore checks methods.

// behindGateway lists the types that reach messages or apply a rule, with the only methods and fields that a front end
// may use. A new method is thus closed until it is listed here. None of these may store or return a message.
// AppendMarker and DeleteRecords are administrative requests, which Kafka's table of permissions covers.
var behindGateway = map[string]string{
	"service/queue.Service": `BindingArguments Blocked BlockedChanged CheckLinkLevel CheckVHost CleanName Clock
		ConnectionClosed ConsumerTimeout CountDelivered CreateVHost DeleteOperatorPolicy DeletePolicy Isolated
		MaxMessageBytes OnOwnerLost Policies Queue Reports SetPolicies SetPolicy StartTime StreamLength TopicReports
		UsedReports VHosts`,

	"service/rocketmq/reader.Reader": `Bounds CheckFilter FirstTime OffsetAt Range StoreTime`,

	"service/quota.Quotas": `Connection HTTPConnection Len`,

	"cluster/lease.Lease": `Isolated Leased`,

	"partition.Partition": `AppendMarker BeginTxnVerification CheckEpoch Config DeleteRecords Deposed EpochAt
		EpochEnd FollowerOffsets Followers HighWatermark LastStableOffset Leading LeadsSince LocalStart LogStart Mirror
		OffsetForMaxTime OffsetForTime Producers ReadReplicas Sleep Status Tier Traffic TxnOngoing VerifyLeader
		Voided`,

	"service/queue/share.Service":       ``,
	"service/queue/share.Session":       ``,
	"service/rocketmq/search.Service":   ``,
	"service/schema/validate.Validator": ``,
	"service/auth.Publisher":            ``,
	"partition.BatchIterator":           ``,
	"segment.Log":                       ``,
}

// gatewayOnly lists single methods of types that front ends otherwise use freely.
var gatewayOnly = map[string]string{
	"service/auth.Guard": `CheckRecord ChecksRecords MayAnnotate MayClaim MayCopy`,
}

// engineParts are the packages that a front end may not even import.
var engineParts = []string{
	"service/queue/producer", "service/queue/consumer", "service/queue/leader", "service/queue/inspect",
	"service/queue/host", "service/queue/rules",
}

func isFrontEnd(pkg string) bool {
	return strings.HasPrefix(pkg, "server/") && pkg != "server/servertest"
}

func TestLayersKeepFrontEndsBehindTheGateway(t *testing.T) {
	c := newBypassCheck(t)
	if len(c.frontEnds["server/kafka"]) == 0 {
		t.Fatalf("found the front ends %v, want server/kafka among them", c.frontEnds)
	}
	for pkg, paths := range c.frontEnds {
		var files []*ast.File
		for _, path := range paths {
			files = append(files, c.parse(path, nil))
		}
		for _, bypass := range c.bypasses(pkg, files...) {
			t.Errorf("%s, which only the gateway may use", bypass)
		}
	}

	// The check must notice a direct call, and one that an interface hides.
	for _, source := range [][2]string{
		{"partition", `func f(p *partition.Partition) { p.Append(nil, -1, 0) }`},
		{"partition", `type log interface { Read(partition.ReadRequest) (partition.ReadResult, error) }
			func f(l log) { l.Read(partition.ReadRequest{}) }`},
		{"service/queue", `var f = (*queue.Service).Dispatch`},
		{"service/queue", `func f(s *queue.Service) any { return s.RPC }`},
	} {
		file := c.parse("bypass.go", fmt.Sprintf("package p; import %q; %s", module+"/"+source[0], source[1]))
		if len(c.bypasses("server/p", file)) == 0 {
			t.Errorf("the check accepts this code, want a finding:\n%s", source[1])
		}
	}
}

// bypassCheck type-checks front ends against the compiled packages that they import.
type bypassCheck struct {
	t         *testing.T
	fset      *token.FileSet
	importer  types.Importer
	frontEnds map[string][]string       // the source files of each package
	closed    map[string][]closedMember // by the member's name
}

type closedMember struct {
	types.Object
	owner string
	of    types.Type
}

func newBypassCheck(t *testing.T) *bypassCheck {
	c := &bypassCheck{
		t: t, fset: token.NewFileSet(), frontEnds: map[string][]string{}, closed: map[string][]closedMember{},
	}

	// Find the compiled packages, and the sources of the front ends.
	const format = "{{.ImportPath}}\t{{.Export}}\t{{join .GoFiles \"\\t\"}}"
	out, err := exec.CommandContext(t.Context(), "go", "list", "-deps", "-export", "-f", format, "./server").Output()
	testkit.Must(t, err)
	compiled := map[string]string{}
	for line := range strings.Lines(string(out)) {
		fields := strings.Split(strings.TrimRight(line, "\r\n"), "\t")
		compiled[fields[0]] = fields[1]
		if pkg := strings.TrimPrefix(fields[0], module+"/"); isFrontEnd(pkg) {
			for _, name := range fields[2:] {
				c.frontEnds[pkg] = append(c.frontEnds[pkg], filepath.Join(pkg, name))
			}
		}
	}
	c.importer = importer.ForCompiler(c.fset, "gc", func(path string) (io.ReadCloser, error) {
		return os.Open(compiled[path])
	})

	for owner, names := range behindGateway {
		c.close(owner, strings.Fields(names), false)
	}
	for owner, names := range gatewayOnly {
		c.close(owner, strings.Fields(names), true)
	}
	return c
}

// close closes the members of a type that are listed in names, or else those that are not.
func (c *bypassCheck) close(owner string, names []string, listed bool) {
	path, name, _ := strings.Cut(owner, ".")
	pkg, err := c.importer.Import(module + "/" + path)
	testkit.Must(c.t, err)
	named := pkg.Scope().Lookup(name).Type()
	pointer := types.NewPointer(named)

	members := map[string]types.Object{}
	for method := range types.NewMethodSet(pointer).Methods() {
		members[method.Obj().Name()] = method.Obj()
	}
	for field := range named.Underlying().(*types.Struct).Fields() {
		members[field.Name()] = field
	}

	for _, name := range names {
		if members[name] == nil {
			c.t.Errorf("%s.%s is listed, but does not exist", owner, name)
		}
	}
	for name, member := range members {
		if slices.Contains(names, name) == listed {
			c.closed[name] = append(c.closed[name], closedMember{member, owner, pointer})
		}
	}
}

func (c *bypassCheck) parse(path string, source any) *ast.File {
	file, err := parser.ParseFile(c.fset, path, source, parser.SkipObjectResolution)
	testkit.Must(c.t, err)
	return file
}

// bypasses describes each use of a closed member: directly, or through an interface that its type implements.
func (c *bypassCheck) bypasses(pkg string, files ...*ast.File) (found []string) {
	info := &types.Info{Selections: map[*ast.SelectorExpr]*types.Selection{}}
	_, err := (&types.Config{Importer: c.importer}).Check(module+"/"+pkg, c.fset, files, info)
	testkit.Must(c.t, err)

	for expr, use := range info.Selections {
		through, isInterface := use.Recv().Underlying().(*types.Interface)
		for _, m := range c.closed[use.Obj().Name()] {
			if use.Obj() == m.Object || (isInterface && types.Implements(m.of, through)) {
				found = append(found, fmt.Sprintf("%s uses %s.%s", c.fset.Position(expr.Pos()), m.owner, m.Name()))
			}
		}
	}
	slices.Sort(found)
	return found
}
