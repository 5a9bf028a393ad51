package main

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// A planner turns suites into steps.
type planner struct {
	bin     string // absolute
	seed    uint64
	flags   []string // from the command line, for every test binary or command
	scratch string   // a directory in memory for temporary files, or empty
	steps   []*step
}

// plan adds the steps of the named suites, in the order of all.
func (p *planner) plan(ctx context.Context, all []suite, names []string) error {
	for _, name := range names {
		if !slices.ContainsFunc(all, func(s suite) bool { return s.name == name }) {
			return fmt.Errorf("there is no suite %q", name)
		}
	}
	for _, s := range all {
		if !slices.Contains(names, s.name) || slices.Contains(names, s.partOf) {
			continue
		}
		if s.command != "" {
			p.addCommand(s)
		} else if err := p.addTests(ctx, s); err != nil {
			return fmt.Errorf("%s: %w", s.name, err)
		}
	}
	return nil
}

// add adds a step that compiles in the suite's module. The caller may change it into another kind of step.
func (p *planner) add(s suite, name string, after *step, args ...string) *step {
	added := &step{
		suite: s.name, name: name, dir: s.module, env: s.env, args: args, after: after, lane: compiling, load: core,
	}
	added.again = func(string) string { return added.shell(added.args) }
	p.steps = append(p.steps, added)
	return added
}

func (p *planner) addCommand(s suite) {
	var prepared *step
	if s.prepare != "" {
		prepared = p.add(s, "compile", nil, strings.Fields(s.prepare)...)
	}
	run := p.add(s, "", prepared, append(strings.Fields(s.command), p.flags...)...)
	run.lane, run.load = s.lane, s.load
	if s.lane == timed {
		run.scratch = p.scratch
	}
}

// addTests adds steps that compile the suite's test binaries, and one step for each binary.
func (p *planner) addTests(ctx context.Context, s suite) error {
	packages, err := s.list(ctx)
	if err != nil {
		return err
	}
	binaries := map[string]string{}
	compiled := map[string]*step{}
	for i, batch := range batches(packages) {
		name := strings.TrimSpace(fmt.Sprint(s.module, " compile ", i+1))
		dir := filepath.Join(p.bin, "check", s.name, s.module, fmt.Sprint(i+1)) + string(filepath.Separator)
		args := append([]string{"go", "test", "-c", "-vet=off", "-ldflags=-s -w", "-o", dir}, strings.Fields(s.build)...)
		compile := p.add(s, name, nil, args...)
		for _, pkg := range batch {
			compile.args = append(compile.args, pkg.importPath)
			binaries[pkg.dir], compiled[pkg.dir] = dir+path.Base(pkg.importPath)+".test", compile
		}
	}
	for _, pkg := range packages {
		p.addPackage(s, pkg.dir, binaries[pkg.dir], compiled[pkg.dir])
	}
	return nil
}

func (p *planner) addPackage(s suite, dir, binary string, after *step) {
	if slices.Contains(prerequisites, dir) {
		after = p.add(s, dir+" prerequisites", after, binary, "-test.run=^TestPrerequisites$")
		after.dir = dir
	}
	flags := slices.Concat([]string{"-timeout=20m"}, s.flags, s.tests[dir].flags())
	if slices.Contains(untimed, dir) {
		flags = append(flags, fmt.Sprint("-timeout=", untimedTimeout))
	}
	flags = append(flags, p.flags...)
	run := p.add(s, dir, after, slices.Concat([]string{binary}, binaryFlags(flags), []string{"-test.v=test2json"})...)
	run.dir, run.env = dir, append(slices.Clip(s.env), fmt.Sprint("RAPID_SEED=", p.seed))
	run.lane, run.load = timed, cmp.Or(s.loads[dir], s.load)
	if slices.Contains(untimed, dir) {
		run.lane, run.load = computing, core
	}
	if !slices.Contains(onDisk, dir) {
		run.scratch = p.scratch
	}
	run.again = func(test string) string {
		args := slices.Concat([]string{"go", "test", "-count=1", "-vet=off"}, strings.Fields(s.build), []string{"."}, flags)
		if test != "" {
			args = append(args, "-run=^"+test+"$")
		}
		return run.shell(args)
	}
}

// goPackage is a package that has tests.
type goPackage struct {
	importPath string
	dir        string // relative to the repository, with slashes
}

// list returns the packages of the suite, the slow ones first.
func (s suite) list(ctx context.Context) (packages []goPackage, err error) {
	const format = "{{if or .TestGoFiles .XTestGoFiles}}{{.ImportPath}} {{.Dir}}{{end}}"
	args := slices.Concat([]string{"list", "-find", "-f", format}, strings.Fields(s.build), strings.Fields(s.packages))
	cmd := exec.CommandContext(ctx, "go", args...)
	cmd.Dir, cmd.Stderr = s.module, os.Stderr
	cmd.Env = append(cmd.Environ(), s.env...)
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("go list: %w", err)
	}
	root, err := os.Getwd()
	if err != nil {
		return nil, err
	}
	for line := range strings.Lines(string(out)) {
		importPath, dir, _ := strings.Cut(strings.TrimSpace(line), " ")
		if dir, err = filepath.Rel(root, dir); err != nil {
			return nil, err
		}
		if dir = filepath.ToSlash(dir); s.only == nil || s.only(dir) {
			packages = append(packages, goPackage{importPath, dir})
		}
	}
	if len(packages) == 0 {
		return nil, fmt.Errorf("no package in %s has tests", s.packages)
	}
	rank := func(p goPackage) uint { return uint(slices.Index(slow, p.dir)) } // -1 becomes the highest rank
	slices.SortStableFunc(packages, func(a, b goPackage) int { return cmp.Compare(rank(a), rank(b)) })
	return packages, nil
}

// batches groups packages for `go test -c`, which names each binary after the last element of its import path, and
// refuses duplicates. The slow packages are compiled apart, so that they start while the others are being compiled.
func batches(packages []goPackage) (all [][]goPackage) {
	for _, pkg := range packages {
		i := slices.IndexFunc(all, func(batch []goPackage) bool {
			return !slices.ContainsFunc(batch, func(other goPackage) bool {
				return path.Base(other.importPath) == path.Base(pkg.importPath) ||
					slices.Contains(slow, other.dir) != slices.Contains(slow, pkg.dir)
			})
		})
		if i < 0 {
			all = append(all, []goPackage{pkg})
		} else {
			all[i] = append(all[i], pkg)
		}
	}
	return all
}

var testFlag = regexp.MustCompile(`^-(bench|benchtime|count|cpu|failfast|parallel|run|short|shuffle|skip|timeout|v)(=|$)`)

// binaryFlags translates flags of `go test` into those of a test binary.
func binaryFlags(flags []string) (translated []string) {
	for _, f := range flags {
		translated = append(translated, testFlag.ReplaceAllString(f, "-test.$1$2"))
	}
	return translated
}
