package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"regexp"
	"strings"
)

// ginkgoSuite describes a suite that uses Ginkgo. go test reports such a suite as a single test, so the results of the
// specs are read from Ginkgo's own report.
type ginkgoSuite struct {
	omitted []omission
	// only, if set, is a regular expression for the specs to run. The package's examples are then left out.
	only string
}

// omission excludes the specs whose full text matches a regular expression, and gives the reason.
type omission struct{ specs, reason string }

// flags returns the Ginkgo flags for the test binary.
func (g *ginkgoSuite) flags(report string) []string {
	flags := []string{"-ginkgo.no-color", "-ginkgo.fail-on-empty", "-ginkgo.json-report=" + report}
	for _, o := range g.omitted {
		flags = append(flags, "-ginkgo.skip="+o.specs)
	}
	if g.only != "" {
		flags = append(flags, "-ginkgo.focus="+g.only, "-test.skip=^Example")
	}
	return flags
}

// read returns the results of the specs in the report file. The argument ran is the result that go test reported.
func (g *ginkgoSuite) read(report string, ran result) (result, error) {
	var suites []struct {
		SpecReports []struct {
			ContainerHierarchyTexts           []string
			LeafNodeType, LeafNodeText, State string
			Failure                           struct{ Message string }
		}
	}
	b, err := os.ReadFile(report)
	if err == nil {
		err = json.Unmarshal(b, &suites)
	}
	if err != nil || len(suites) != 1 {
		return ran, fmt.Errorf("the suite has left no report: %w", errors.Join(err, ran.exit))
	}
	r := result{exit: ran.exit, ended: ran.ended}
	used := map[omission]bool{}
	for _, spec := range suites[0].SpecReports {
		name := strings.Join(append(spec.ContainerHierarchyTexts, spec.LeafNodeText), " ")
		switch spec.State {
		case "passed":
			if spec.LeafNodeType == "It" {
				r.passed++
			}
		case "skipped", "pending":
			if !regexp.MustCompile(g.only).MatchString(name) {
				continue
			}
			reason := "by its authors: " + spec.Failure.Message
			for _, o := range g.omitted {
				if regexp.MustCompile(o.specs).MatchString(name) {
					reason, used[o] = o.reason, true
				}
			}
			r.skipped = append(r.skipped, name+": "+reason)
		default:
			r.failed = append(r.failed, name)
		}
	}
	for _, o := range g.omitted {
		if !used[o] {
			r.failed = append(r.failed, "no spec matches the omission "+o.specs)
		}
	}
	return r, nil
}
