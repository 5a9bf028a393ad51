package main

import (
	"fmt"
	"go/ast"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/internal/testkit"
)

// A front end, which is any package below server/, reaches messages and makes administrative changes only through
// service/gateway. Imports cannot show that, because a front end may ask the same values for offsets or settings. This
// test therefore checks methods.

// behindGateway lists the types that reach messages, apply a rule or make changes, with the only methods and fields
// that a front end may use. A new method is thus closed until it is listed here. None of these may store or return a
// message, or change the cluster for a client.
var behindGateway = map[string]string{
	"service/queue.Service": `BindingArguments Blocked BlockedChanged CheckVHost CleanName Clock
		ConnectionClosed ConsumerTimeout CountDelivered Isolated MaxMessageBytes OnOwnerLost Policies Queue Reports
		StartTime StreamLength TopicReports UsedReports VHosts`,

	adminType: `CheckAutomaticTopic ProducerIDs Quorum`,

	"service/rocketmq/reader.Reader": `Bounds CheckExactFilter CheckFilter FirstTime OffsetAt Range StoreTime`,

	"service/quota.Quotas": `Connection HTTPConnection Len`,

	"cluster/lease.Lease": `Isolated Leased`,

	"partition.Partition": `BeginTxnVerification CheckEpoch Config Deposed EpochAt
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
	"service/auth.Guard":        `Changed CheckRecord ChecksRecords MayAnnotate MayClaim MayCopy`,
	"cluster/metaclient.Client": `Change Propose`,
}

const adminType = "cluster/admin.Admin"

// exemptions lists the functions of front ends that use one closed method, with the reason.
var exemptions = map[string]string{
	"server/rocketmq.indexIfKeyed uses cluster/admin.Admin.AlterConfigs": "the broker's own change, for any sender " +
		"of keys",
	"server/zeromq.ServerKey uses cluster/admin.Admin.InitCurveSecret": "the broker's own change, at the first use",

	"server/zeromq.RotateServerKey uses cluster/admin.Admin.SetParameters": inOperation,
	"server/zeromq.AddKey uses cluster/admin.Admin.SetParameters":          inOperation,
	"server/zeromq.RemoveKey uses cluster/admin.Admin.SetParameters":       inOperation,

	"server/admin/management.getMessages uses service/auth.Guard.Changed": "it logs a read that removes messages",
	"server/console.execute uses service/auth.Guard.Changed":              "it logs actions of several requests",
}

const inOperation = "only server/admin calls it, within gateway.Admin.Operate"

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
	unused := maps.Clone(exemptions)
	for pkg, paths := range c.frontEnds {
		var files []*ast.File
		for _, path := range paths {
			files = append(files, c.parse(path, nil))
		}
		for _, bypass := range c.bypasses(pkg, files...) {
			delete(unused, bypass.use)
			if exemptions[bypass.use] == "" {
				t.Errorf("%s: %s, which only the gateway may use", bypass.at, bypass.use)
			}
		}
	}
	for use := range unused {
		t.Errorf("found no code for the exemption %q, want it removed", use)
	}

	// The check must notice a direct call, and one that an interface hides.
	for _, source := range [][2]string{
		{"partition", `func f(p *partition.Partition) { p.Append(nil, -1, 0) }`},
		{"partition", `type log interface { Read(partition.ReadRequest) (partition.ReadResult, error) }
			func f(l log) { l.Read(partition.ReadRequest{}) }`},
		{"service/queue", `var f = (*queue.Service).Dispatch`},
		{"service/queue", `func f(s *queue.Service) any { return s.RPC }`},
		{"cluster", `func f(n *cluster.Node) { n.Admin.DeleteTopics(nil, nil) }`},
		{"cluster", `func f(n *cluster.Node) { n.Metadata.Change(nil) }`},
		{"cluster/admin", `type node interface { Self() int32; SettingsRules() admin.SettingsRules }
			func f(n node) { n.SettingsRules() }`},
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
	of    []types.Type // the types that can hide behind an interface
}

// bypass is a use of a closed member, described as in exemptions.
type bypass struct{ at, use string }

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

	of := []types.Type{pointer}
	if owner == adminType {
		root, err := c.importer.Import(module + "/cluster")
		testkit.Must(c.t, err)
		of = append(of, root.Scope().Lookup("NodeWithAdmin").Type())
	}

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
			c.closed[name] = append(c.closed[name], closedMember{member, owner, of})
		}
	}
}

func (c *bypassCheck) parse(path string, source any) *ast.File {
	file, err := parser.ParseFile(c.fset, path, source, parser.SkipObjectResolution)
	testkit.Must(c.t, err)
	return file
}

// bypasses describes each use of a closed member: directly, or through an interface that its type implements.
func (c *bypassCheck) bypasses(pkg string, files ...*ast.File) (found []bypass) {
	info := &types.Info{Selections: map[*ast.SelectorExpr]*types.Selection{}}
	_, err := (&types.Config{Importer: c.importer}).Check(module+"/"+pkg, c.fset, files, info)
	testkit.Must(c.t, err)

	for expr, use := range info.Selections {
		through, isInterface := use.Recv().Underlying().(*types.Interface)
		isHidden := func(t types.Type) bool { return isInterface && types.Implements(t, through) }
		for _, m := range c.closed[use.Obj().Name()] {
			if use.Obj() == m.Object || slices.ContainsFunc(m.of, isHidden) {
				found = append(found, bypass{
					at:  c.fset.Position(expr.Pos()).String(),
					use: fmt.Sprintf("%s.%s uses %s.%s", pkg, functionAt(files, expr.Pos()), m.owner, m.Name()),
				})
			}
		}
	}
	slices.SortFunc(found, func(a, b bypass) int { return strings.Compare(a.at, b.at) })
	return found
}

// functionAt returns the name of the function or method that contains a position, or "".
func functionAt(files []*ast.File, pos token.Pos) string {
	for _, file := range files {
		for _, decl := range file.Decls {
			if f, ok := decl.(*ast.FuncDecl); ok && f.Pos() <= pos && pos < f.End() {
				return f.Name.Name
			}
		}
	}
	return ""
}
