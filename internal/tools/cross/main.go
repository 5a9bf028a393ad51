// Cross type-checks and vets all packages and tests for every operating system that Balsa is built for. No source file
// is specific to one CPU architecture, so each system is checked with one architecture.
//
// It type-checks from source and skips the function bodies of dependencies, so it needs no compiled packages. Three
// systems take half a minute of CPU time, whereas each build from an empty cache takes a minute and a half. `make dist`
// shows that the binaries link.
package main

import (
	"errors"
	"flag"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/tools/go/analysis"
	"golang.org/x/tools/go/analysis/checker"
	"golang.org/x/tools/go/analysis/passes/assign"
	"golang.org/x/tools/go/analysis/passes/atomic"
	"golang.org/x/tools/go/analysis/passes/bools"
	"golang.org/x/tools/go/analysis/passes/buildtag"
	"golang.org/x/tools/go/analysis/passes/composite"
	"golang.org/x/tools/go/analysis/passes/copylock"
	"golang.org/x/tools/go/analysis/passes/defers"
	"golang.org/x/tools/go/analysis/passes/directive"
	"golang.org/x/tools/go/analysis/passes/errorsas"
	"golang.org/x/tools/go/analysis/passes/ifaceassert"
	"golang.org/x/tools/go/analysis/passes/loopclosure"
	"golang.org/x/tools/go/analysis/passes/lostcancel"
	"golang.org/x/tools/go/analysis/passes/nilfunc"
	"golang.org/x/tools/go/analysis/passes/printf"
	"golang.org/x/tools/go/analysis/passes/shift"
	"golang.org/x/tools/go/analysis/passes/sigchanyzer"
	"golang.org/x/tools/go/analysis/passes/stringintconv"
	"golang.org/x/tools/go/analysis/passes/structtag"
	"golang.org/x/tools/go/analysis/passes/unmarshal"
	"golang.org/x/tools/go/analysis/passes/unreachable"
	"golang.org/x/tools/go/analysis/passes/unsafeptr"
	"golang.org/x/tools/go/packages"
)

// analyzers are the checks of go vet that are relevant to Balsa's sources.
var analyzers = []*analysis.Analyzer{
	assign.Analyzer, atomic.Analyzer, bools.Analyzer, buildtag.Analyzer, composite.Analyzer, copylock.Analyzer, defers.Analyzer,
	directive.Analyzer, errorsas.Analyzer, ifaceassert.Analyzer, loopclosure.Analyzer, lostcancel.Analyzer, nilfunc.Analyzer,
	printf.Analyzer, shift.Analyzer, sigchanyzer.Analyzer, stringintconv.Analyzer, structtag.Analyzer, unmarshal.Analyzer,
	unreachable.Analyzer, unsafeptr.Analyzer,
}

func main() {
	dir := flag.String("dir", ".", "the module's `DIRECTORY`")
	flag.Parse()
	targets := flag.Args()
	if len(targets) == 0 {
		targets = []string{"linux/arm64", "darwin/arm64", "windows/amd64"}
	}
	root, err := filepath.Abs(*dir)
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	failed := false
	for _, t := range targets {
		begin := time.Now()
		n, err := check(root, t)
		if err != nil {
			failed = true
			fmt.Fprintf(os.Stderr, "%s:\n%v\n", t, err)
		}
		fmt.Printf("%-14s %d packages and tests, %.1fs\n", t, n, time.Since(begin).Seconds())
	}
	if failed {
		os.Exit(1)
	}
}

// check loads the module in root for a target, and returns the number of its packages and their problems.
func check(root, target string) (int, error) {
	system, processor, ok := strings.Cut(target, "/")
	if !ok {
		return 0, fmt.Errorf("%q is not SYSTEM/PROCESSOR", target)
	}
	own := root + string(filepath.Separator)
	loaded, err := packages.Load(&packages.Config{
		Mode: packages.NeedName | packages.NeedFiles | packages.NeedCompiledGoFiles | packages.NeedImports | packages.NeedDeps |
			packages.NeedTypes | packages.NeedTypesInfo | packages.NeedTypesSizes | packages.NeedSyntax | packages.NeedModule,
		Dir: root, Tests: true, Fset: token.NewFileSet(),
		Env: append(os.Environ(), "GOOS="+system, "GOARCH="+processor, "CGO_ENABLED=0", "GOWORK=off"),
		ParseFile: func(set *token.FileSet, name string, text []byte) (*ast.File, error) {
			if strings.HasPrefix(name, own) {
				return parser.ParseFile(set, name, text, parser.ParseComments|parser.SkipObjectResolution)
			}
			f, err := parser.ParseFile(set, name, text, parser.SkipObjectResolution)
			if f != nil {
				for _, d := range f.Decls {
					if fn, ok := d.(*ast.FuncDecl); ok {
						fn.Body = nil
					}
				}
			}
			return f, err
		},
	}, "./...")
	if err != nil {
		return 0, err
	}
	if len(loaded) == 0 {
		return 0, errors.New("no packages")
	}
	var wrong []error
	packages.Visit(loaded, nil, func(p *packages.Package) {
		for _, e := range p.Errors {
			if !inDependency(e, own) {
				wrong = append(wrong, e)
			}
		}
		p.IllTyped = false // Errors in dependencies must not prevent the analysis.
	})
	if len(wrong) > 0 { // The analyzers need code that type-checks.
		return len(loaded), errors.Join(wrong...)
	}
	graph, err := checker.Analyze(analyzers, loaded, nil)
	if err != nil {
		return len(loaded), err
	}
	seen := map[string]bool{}
	for _, action := range graph.Roots {
		if action.Err != nil {
			wrong = append(wrong, fmt.Errorf("%s: %w", action, action.Err))
		}
		for _, d := range action.Diagnostics {
			text := fmt.Sprintf("%s: %s", action.Package.Fset.Position(d.Pos), d.Message)
			if !seen[text] { // A file belongs both to its package and to the package's test variant.
				seen[text] = true
				wrong = append(wrong, errors.New(text))
			}
		}
	}
	return len(loaded), errors.Join(wrong...)
}

// inDependency reports whether e is a type error in a dependency. Removing function bodies causes such errors, for example
// unused imports.
func inDependency(e packages.Error, own string) bool {
	return e.Kind == packages.TypeError && !strings.HasPrefix(e.Pos, own)
}
