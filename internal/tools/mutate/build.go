package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"go/scanner"
	"go/token"
	"go/version"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
)

// The go command compiles all packages above a changed one again, which takes up to a minute for each removal. Most
// removals leave the export data of their package as it is, so those packages would come out the same. A testBuild
// therefore compiles only the changed package, and links it with the others. The linker refuses that if the export data
// differs, and the go command then does the work.

// compilerFlags turn off optimizations, which halves the time. Without inlining, export data has few function bodies.
const compilerFlags = "-N -l -dwarf=false"

// goPackage has the fields of `go list` that a testBuild needs.
type goPackage struct {
	ImportPath, Dir, Export, DefaultGODEBUG string
	GoFiles                                 []string
	Module                                  *struct{ GoVersion string }
}

// path returns the import path without the name of the test for which the package is compiled.
func (p *goPackage) path() string {
	path, _, _ := strings.Cut(p.ImportPath, " ")
	return path
}

// A testBuild has the compiled packages of one test binary.
type testBuild struct {
	root, pkg string
	gcflags   string // the flag of the go command that applies compilerFlags to the module
	packages  []goPackage
}

// compiling is held by the go command, because concurrent builds would each compile their common dependencies.
var compiling sync.Mutex

func goCommand(ctx context.Context, dir string, args ...string) ([]byte, error) {
	cmd := exec.CommandContext(ctx, "go", args...)
	cmd.Dir = dir
	cmd.Env = append(os.Environ(), "GOGC=400")
	out, err := cmd.Output()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		return nil, fmt.Errorf("does not build: %s", strings.Join(strings.Fields(string(exit.Stderr)), " "))
	}
	return out, err
}

// compileTests compiles the tests of a package and all that they import.
func compileTests(ctx context.Context, root, pkg string) (*testBuild, error) {
	compiling.Lock()
	defer compiling.Unlock()

	// The pattern ./... would miss the packages that only tests import.
	module, err := goCommand(ctx, root, "list", "-m")
	if err != nil {
		return nil, err
	}
	gcflags := fmt.Sprintf("-gcflags=%s/...=%s", bytes.TrimSpace(module), compilerFlags)
	b := &testBuild{root: root, pkg: pkg, gcflags: gcflags}
	out, err := goCommand(ctx, root, "list", "-export", "-test", "-deps", "-trimpath", b.gcflags,
		"-json=ImportPath,Dir,Export,DefaultGODEBUG,GoFiles,Module", "./"+pkg)
	if err != nil {
		return nil, err
	}

	// A package that is compiled again for the test replaces the ordinary one.
	for list := json.NewDecoder(bytes.NewReader(out)); ; {
		var p goPackage
		if err := list.Decode(&p); errors.Is(err, io.EOF) {
			return b, nil
		} else if err != nil {
			return nil, err
		}
		same := slices.IndexFunc(b.packages, func(other goPackage) bool { return other.path() == p.path() })
		switch {
		case same < 0:
			b.packages = append(b.packages, p)
		case p.path() != p.ImportPath:
			b.packages[same] = p
		}
	}
}

// binary builds the test binary in the directory tmp, with a changed file unless that is nil.
func (b *testBuild) binary(ctx context.Context, tmp string, change *patched) (string, error) {
	binary := filepath.Join(tmp, "tests")
	if err := b.relink(ctx, tmp, binary, change); err == nil || change == nil {
		return binary, err
	}

	changed, overlay := filepath.Join(tmp, filepath.Base(change.file)), filepath.Join(tmp, "overlay.json")
	doc, err := json.Marshal(map[string]any{"Replace": map[string]string{change.file: changed}})
	if err != nil {
		return "", err
	}
	err = errors.Join(os.WriteFile(changed, []byte(change.source), 0o600), os.WriteFile(overlay, doc, 0o600))
	if err != nil {
		return "", err
	}
	_, err = goCommand(ctx, b.root, "test", "-c", "-vet=off", "-trimpath", b.gcflags, "-ldflags=-s -w",
		"-overlay", overlay, "-o", binary, "./"+b.pkg)
	return binary, err
}

// relink links the compiled packages, after it has compiled the one with a changed file again.
func (b *testBuild) relink(ctx context.Context, tmp, binary string, change *patched) error {
	packages, imports := slices.Clone(b.packages), filepath.Join(tmp, "importcfg")
	if err := writeImports(imports, packages); err != nil {
		return err
	}

	if change != nil {
		i := slices.IndexFunc(packages, func(p goPackage) bool {
			return p.Dir == filepath.Dir(change.file) && slices.Contains(p.GoFiles, filepath.Base(change.file))
		})
		if i < 0 {
			return errors.New("the tests do not use the changed file")
		}
		packages[i].Export = filepath.Join(tmp, "changed.a")
		if err := compileChanged(ctx, tmp, imports, &packages[i], change); err != nil {
			return err
		}
		if err := writeImports(imports, packages); err != nil {
			return err
		}
	}

	isMain := func(p goPackage) bool { return strings.HasSuffix(p.ImportPath, ".test") }
	main := packages[slices.IndexFunc(packages, isMain)]
	_, err := goCommand(ctx, b.root, "tool", "link", "-o", binary, "-importcfg", imports, "-s", "-w",
		"-X=testing.testBinary=1", "-X=runtime.godebugDefault="+main.DefaultGODEBUG, main.Export)
	return err
}

func writeImports(file string, packages []goPackage) error {
	var text []byte
	for _, p := range packages {
		if p.Export != "" {
			text = fmt.Appendf(text, "packagefile %s=%s\n", p.path(), p.Export)
		}
	}
	return os.WriteFile(file, text, 0o600)
}

// compileChanged compiles a package into p.Export as the go command would.
func compileChanged(ctx context.Context, tmp, imports string, p *goPackage, change *patched) error {
	original, err := os.ReadFile(change.file)
	if err != nil {
		return err
	}
	name := filepath.Base(change.file)
	source := keepLines(string(original), change.source)
	if err := os.WriteFile(filepath.Join(tmp, name), []byte(source), 0o600); err != nil {
		return err
	}

	files := slices.Clone(p.GoFiles)
	files[slices.Index(files, name)] = filepath.Join(tmp, name)
	args := []string{
		"tool", "compile", "-o", p.Export, "-p", p.path(), "-lang", version.Lang("go" + p.Module.GoVersion),
		"-trimpath", fmt.Sprintf("%s=>%s;%s=>%[2]s", p.Dir, p.path(), tmp), "-complete", "-importcfg", imports, "-pack",
	}
	_, err = goCommand(ctx, p.Dir, slices.Concat(args, strings.Fields(compilerFlags), files)...)
	return err
}

// keepLines returns a changed source in which the lines after the change have their original numbers, because export
// data has the positions of declarations.
func keepLines(original, changed string) string {
	old, lines := strings.SplitAfter(original, "\n"), strings.SplitAfter(changed, "\n")
	if len(old) == len(lines) {
		return changed
	}

	// Find the lines that differ. At least one of the original ones is among them.
	first, after := 0, 0
	for first < min(len(old), len(lines))-1 && old[first] == lines[first] {
		first++
	}
	for after < min(len(old), len(lines))-first-1 && old[len(old)-1-after] == lines[len(lines)-1-after] {
		after++
	}

	// Join their tokens into one line, with the semicolons that the line ends stood for.
	text := strings.Join(lines[first:len(lines)-after], "")
	var tokens scanner.Scanner
	tokens.Init(token.NewFileSet().AddFile("", -1, len(text)), []byte(text), nil, 0)
	var joined strings.Builder
	for _, kind, literal := tokens.Scan(); kind != token.EOF; _, kind, literal = tokens.Scan() {
		if literal == "" || kind == token.SEMICOLON {
			literal = kind.String()
		}
		joined.WriteString(literal + " ")
	}
	return strings.Join(lines[:first], "") + strings.TrimSuffix(joined.String(), "; ") +
		strings.Repeat("\n", len(old)-first-after) + strings.Join(lines[len(lines)-after:], "")
}
