package main

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

// A job is the smallest part of a suite that can be selected: the tests of one package, or the suite's command.
type job struct {
	suite *suite
	pkg   goPackage // zero for a command
}

// goPackage is a package that has tests.
type goPackage struct {
	importPath string
	dir        string // relative to the repository, with slashes
}

// String returns the name of the job, which is also that of its last step.
func (j job) String() string { return strings.TrimSpace(j.suite.name + " " + j.pkg.dir) }

// listJobs returns the jobs of the named suites, in the order of all.
func listJobs(ctx context.Context, all []suite, names []string) (jobs []job, err error) {
	for _, name := range names {
		if !slices.ContainsFunc(all, func(s suite) bool { return s.name == name }) {
			return nil, fmt.Errorf("there is no suite %q", name)
		}
	}

	for _, s := range all {
		if !slices.Contains(names, s.name) {
			continue
		}
		if s.command != "" {
			jobs = append(jobs, job{suite: &s})
			continue
		}
		packages, err := s.list(ctx)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", s.name, err)
		}
		for _, pkg := range packages {
			jobs = append(jobs, job{&s, pkg})
		}
	}
	return jobs, nil
}

// withoutParts leaves out each job whose tests are also part of another one.
func withoutParts(jobs []job) []job {
	return slices.DeleteFunc(slices.Clone(jobs), func(part job) bool {
		return slices.ContainsFunc(jobs, func(whole job) bool {
			return whole.suite.name == part.suite.partOf && whole.pkg == part.pkg
		})
	})
}

// describe lists jobs with one line for each suite. It names the packages only if the suite has others too.
func describe(jobs, all []job) string {
	var text strings.Builder
	for _, name := range suiteNames(jobs) {
		fmt.Fprintf(&text, "  %s", name)
		if some := ofSuite(jobs, name); len(some) < len(ofSuite(all, name)) {
			text.WriteString(":")
			for _, j := range some {
				fmt.Fprintf(&text, " %s", j.pkg.dir)
			}
		}
		text.WriteString("\n")
	}
	return cmp.Or(text.String(), "  nothing\n")
}

func suiteNames(jobs []job) (names []string) {
	for _, j := range jobs {
		if !slices.Contains(names, j.suite.name) {
			names = append(names, j.suite.name)
		}
	}
	return names
}

func ofSuite(jobs []job, name string) []job {
	return slices.DeleteFunc(slices.Clone(jobs), func(j job) bool { return j.suite.name != name })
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
