package main

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// checkout is this repository, as the selection sees it.
type checkout struct {
	files []string
	graph importGraph
	jobs  []job
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// readCheckout changes the working directory to the root of the repository.
func readCheckout(t *testing.T) (c checkout) {
	t.Chdir("../../..")
	var err error
	if c.files, err = gitFiles(t.Context(), "ls-files", "--cached", "--others", "--exclude-standard"); err != nil {
		t.Skipf("needs a clone of the repository: %v", err)
	}
	c.graph, err = readImports(os.DirFS("."), c.files)
	must(t, err)
	c.jobs, err = ciJobs(t.Context(), suites("bin", 1))
	must(t, err)
	return c
}

func (c checkout) selected(file string) (names []string, everything bool) {
	jobs, unknown := affected(c.graph, c.jobs, []string{file})
	for _, j := range jobs {
		names = append(names, j.String())
	}
	return names, unknown != ""
}

func TestSelectionInThisRepository(t *testing.T) {
	c := readCheckout(t)
	t.Run("examples", c.testExamples)
	t.Run("unknown paths", c.testUnknownPaths)
	t.Run("declared paths exist", c.testDeclaredPathsExist)
	t.Run("relative paths are declared", c.testRelativePathsAreDeclared)
}

func (c checkout) testExamples(t *testing.T) {
	const always = "test segment,smoke integration/smoke,lint,vet,cross,test-all internal/tools/mutate,"
	for file, want := range map[string]struct{ with, without string }{
		"segment/log.go": {
			"test-all segment,race segment,test-all partition,test-all integration/stored,integration integration,kgo",
			"test-all protocol/record,dist-check internal/tools/dist",
		},
		"cluster/meta/names.go": {
			"test-all cluster/meta,test-all integration/simulation,faults,amqp091",
			"test-all segment",
		},
		"server/amqp/new.go": {
			"test-all server/amqp,race server/amqp,test-all cli/clitest,amqp091,clients integration/clients/queues",
			"test-all partition,race cluster,kgo,rocketmq integration/clients/rocketmq",
		},
		"server/amqp/new_test.go": {
			"test-all server/amqp,race server/amqp,integration integration/robustness",
			"test-all server,amqp091,faults",
		},
		"cli/cluster/health.go": {"deploy-check deploy/compose", "kgo"},
		"server/console/templates/new.html": {
			"test-all server/console,browser integration/browser",
			"race server/console,kgo",
		},
		"main.go": {"kgo,dist-check internal/tools/dist", "test-all cluster"},
		"docs/queues.md": {
			"test-all docs,test-all docs/commandtest,manual docs/commandtest,test-all server/admin",
			"test-all cli/clitest,integration integration",
		},
		"deploy/helm/balsa/templates/statefulset.yaml": {"deploy-check deploy/kubernetes", "integration integration"},
		"service/schema/testdata/schemas-topic.jsonl":  {"test-all service/schema,test-all cli/clitest", "faults"},
		"integration/clients/go.mod":                   {"kgo,runtimes integration/clients/runtimes", "faults"},
		"integration/demo/main.go":                     {"lint", "integration integration"},
	} {
		got, _ := c.selected(file)
		for name := range strings.SplitSeq(always+want.with, ",") {
			if !slices.Contains(got, name) {
				t.Errorf("a change of %s does not select %q", file, name)
			}
		}
		for name := range strings.SplitSeq(want.without, ",") {
			exists := slices.ContainsFunc(c.jobs, func(j job) bool { return j.String() == name })
			if !exists || slices.Contains(got, name) {
				t.Errorf("a change of %s selects %q, or there is no such job", file, name)
			}
		}
	}
}

func (c checkout) testUnknownPaths(t *testing.T) {
	for _, file := range []string{
		"go.mod", "Makefile", ".ci/run", "internal/tools/go.mod", "internal/tools/check/suites.go",
		"new.txt", "deploy/new/file.yaml", "server/deleted/file.go",
	} {
		if got, everything := c.selected(file); !everything || len(got) != len(c.jobs) {
			t.Errorf("a change of %s selects %d of %d jobs", file, len(got), len(c.jobs))
		}
	}
}

func (c checkout) testDeclaredPathsExist(t *testing.T) {
	paths := slices.Concat(assembly, strings.Fields(onlyLinted+" "+runner+" "+manual))
	for _, table := range []map[string]string{reads, subjects} {
		for key, value := range table {
			isJob := slices.ContainsFunc(c.jobs, func(j job) bool {
				return key == j.suite.name || key == j.pkg.dir
			})
			if !isJob {
				t.Errorf("inputs.go names %s, which is neither a suite nor a package with tests", key)
			}
			paths = append(paths, strings.Fields(value)...)
		}
	}
	for _, name := range paths {
		if _, err := os.Stat(name); err != nil {
			t.Errorf("inputs.go names a missing path: %v", err)
		}
	}
}

// A test that names a file of another package must be selected when that file changes. This finds only constant paths.
func (c checkout) testRelativePathsAreDeclared(t *testing.T) {
	for _, j := range c.jobs {
		if j.pkg.dir == "" || j.suite.always || j.suite.repeats {
			continue
		}
		uses := inputsOf(c.graph, j)
		sources, err := fs.Glob(os.DirFS("."), path.Join(j.pkg.dir, "*.go"))
		must(t, err)
		for _, source := range sources {
			for _, relative := range pathsAbove(t, source) {
				target := path.Join(j.pkg.dir, relative)
				if target == "." || within(source, target) {
					continue // The test adds more elements later.
				}
				missed := slices.IndexFunc(c.files, func(file string) bool {
					return within(file, target) && !uses(file)
				})
				if missed >= 0 && !slices.Contains(readInPart, j.pkg.dir+" "+target) {
					t.Errorf("%s reads %s; add it to reads in inputs.go", source, c.files[missed])
				}
			}
		}
	}
}

// readInPart lists the packages that name a directory, but use only some of its contents.
var readInPart = []string{"integration deploy"}

// pathsAbove returns the constant paths in a Go file that begin with "..", as one literal or as arguments of a call.
func pathsAbove(t *testing.T, name string) (paths []string) {
	file, err := parser.ParseFile(token.NewFileSet(), name, nil, parser.SkipObjectResolution)
	must(t, err)
	text := func(node ast.Node) (s string) {
		if literal, ok := node.(*ast.BasicLit); ok {
			s, _ = strconv.Unquote(literal.Value)
		}
		return s
	}

	for node := range ast.Preorder(file) {
		if strings.HasPrefix(text(node), "../") {
			paths = append(paths, text(node))
		}
		if call, ok := node.(*ast.CallExpr); ok && len(call.Args) > 0 && text(call.Args[0]) == ".." {
			var elements []string
			for _, arg := range call.Args {
				elements = append(elements, text(arg))
			}
			paths = append(paths, path.Join(elements...))
		}
	}
	return paths
}

func TestPartsHaveEveryJobOnce(t *testing.T) {
	var all []job
	for _, s := range suites("bin", 1) {
		all = append(all, job{suite: &s})
	}
	all = withoutParts(all)

	var joined []job
	for _, part := range []string{"1/3", "2/3", "3/3"} {
		jobs, err := partOfAll(all, part)
		must(t, err)
		joined = append(joined, jobs...)
	}
	if missing := without(all, joined); len(joined) != len(all) || len(missing) > 0 {
		t.Errorf("the parts have %d of %d jobs, and lack %v", len(joined), len(all), missing)
	}

	for _, part := range []string{"0/3", "4/3", "1", "1/0", "1/2x", "90/99"} {
		if _, err := partOfAll(all, part); err == nil {
			t.Errorf("the part %q is accepted", part)
		}
	}
}
