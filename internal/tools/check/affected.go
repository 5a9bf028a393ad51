package main

import (
	"cmp"
	"path"
	"slices"
	"strings"
)

// affected returns the jobs that must run after a change of some files, in the order of all. If no job is known to use
// one of the files, it returns all jobs and the name of that file.
func affected(graph importGraph, all []job, changed []string) (jobs []job, unknown string) {
	selected := map[job]bool{}
	known := map[string]bool{}
	for _, j := range all {
		uses := inputsOf(graph, j)
		selected[j] = j.suite.always
		for _, file := range changed {
			if uses(file) {
				selected[j] = true
				known[file] = true
			}
		}
	}

	for _, file := range changed {
		if within(file, runner) || (!known[file] && !within(file, onlyLinted)) {
			return all, file
		}
	}
	return slices.DeleteFunc(slices.Clone(all), func(j job) bool { return !selected[j] }), ""
}

// inputsOf returns a function that reports whether a file is an input of a job.
func inputsOf(graph importGraph, j job) func(file string) bool {
	dir := cmp.Or(j.pkg.dir, j.suite.program)
	if graph[dir] == nil {
		return func(string) bool { return false }
	}

	key := cmp.Or(j.pkg.dir, j.suite.name)

	// Collect the packages whose code the job runs: those that it imports, and those that it tests in the binary.
	packages := graph.reachable(append([]string{dir}, graph[dir].tests...))
	if j.suite.binary {
		tested := cmp.Or(subjects[key], ".")
		for subject := range graph.reachable(strings.Fields(tested)) {
			packages[subject] = true
		}
		for _, starter := range assembly {
			packages[starter] = true
		}
	}

	return func(file string) bool {
		owner := graph.owner(file)
		switch {
		case j.suite.repeats:
			return owner == dir && path.Ext(file) == ".go"
		case owner == dir || within(file, reads[key]) || within(file, j.suite.program):
			return true
		case path.Base(file) == "go.mod" || path.Base(file) == "go.sum":
			return owner != "" && within(dir, path.Dir(file))
		case strings.HasSuffix(file, "_test.go"):
			return within(key, namesTests)
		case isTestdata(file):
			return false
		case within(file, manual) && path.Ext(file) != ".go":
			return false
		}
		return packages[owner]
	}
}

// within reports whether a file is one of some paths, or below one of them. White space separates the paths.
func within(file, paths string) bool {
	return slices.ContainsFunc(strings.Fields(paths), func(p string) bool { return strings.HasPrefix(file+"/", p+"/") })
}
