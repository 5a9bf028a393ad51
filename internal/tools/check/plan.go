package main

import (
	"cmp"
	"fmt"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// A planner turns jobs into steps.
type planner struct {
	bin     string // absolute
	seed    uint64
	flags   []string // from the command line, for every test binary or command
	scratch string   // a directory in memory for temporary files, or empty
	steps   []*step
}

// plan adds the steps of jobs. The suites keep the order of their first jobs.
func (p *planner) plan(jobs []job) {
	var order []*suite
	packages := map[*suite][]goPackage{}
	for _, j := range withoutParts(jobs) {
		if packages[j.suite] == nil {
			order = append(order, j.suite)
		}
		packages[j.suite] = append(packages[j.suite], j.pkg)
	}

	for _, s := range order {
		if s.command != "" {
			p.addCommand(*s)
		} else {
			p.addTests(*s, packages[s])
		}
	}
}

// add adds a step that compiles in the suite's module. The caller may change it into another kind of step.
func (p *planner) add(s suite, name string, after *step, args ...string) *step {
	added := &step{
		suite: s.name, name: name, dir: s.module, env: s.env, args: args, after: after, lane: compiling, load: core,
		limit: s.limit(),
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
	run.last = true
	run.lane, run.load = s.lane, s.load
	if s.lane == timed {
		run.scratch = p.scratch
	}
}

// addTests adds steps that compile the test binaries of packages, and one step for each binary.
func (p *planner) addTests(s suite, packages []goPackage) {
	binaries := map[string]string{}
	compiled := map[string]*step{}
	for _, batch := range batches(packages) {
		number := p.nextBatch(s)
		name := strings.TrimSpace(s.module + " compile " + number)
		dir := filepath.Join(p.bin, "check", s.name, s.module, number) + string(filepath.Separator)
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
}

// nextBatch numbers the batches of a suite, so that those of a later plan overwrite no binary and no log.
func (p *planner) nextBatch(s suite) string {
	number := 1
	for _, earlier := range p.steps {
		if earlier.suite == s.name && strings.HasPrefix(earlier.name, strings.TrimSpace(s.module+" compile ")) {
			number++
		}
	}
	return fmt.Sprint(number)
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
	run.last = true
	run.dir, run.env = dir, append(slices.Clip(s.env), fmt.Sprint("RAPID_SEED=", p.seed))
	run.lane, run.load = timed, cmp.Or(s.loads[dir], s.load)
	run.alone = s.alone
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
