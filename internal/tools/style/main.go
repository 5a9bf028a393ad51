// Command style checks the source lines that were added or changed after a commit, including uncommitted ones.
//
//	style [-since COMMIT]
//
// It must run in the root of the repository. CONTRIBUTING.md describes the checks.
package main

import (
	"context"
	"flag"
	"fmt"
	"maps"
	"os"
	"slices"
)

// introduced is the last commit that was written without these checks. Its lines are exempt until they change.
const introduced = "2321b9d4"

func main() {
	since := flag.String("since", introduced, "check the lines that differ from this `COMMIT`")
	flag.Parse()

	ctx := context.Background()
	if _, err := git(ctx, "cat-file", "-e", *since+"^{commit}"); err != nil && *since == introduced {
		fmt.Printf("SKIP: the style checks need commit %s (git fetch --unshallow)\n", *since)
		return
	}

	reports, err := checkChanges(ctx, *since)
	if err != nil {
		fmt.Fprintln(os.Stderr, "style:", err)
		os.Exit(2)
	}
	for _, report := range reports {
		fmt.Println(report)
	}
	if len(reports) > 0 {
		os.Exit(1)
	}
}

// checkChanges returns a report for each finding in the lines that differ from a commit.
func checkChanges(ctx context.Context, since string) (reports []string, err error) {
	changes, err := changedLines(ctx, since)
	if err != nil {
		return nil, err
	}

	for _, name := range slices.Sorted(maps.Keys(changes)) {
		if !isSource(name) {
			continue
		}
		source, err := os.ReadFile(name)
		if err != nil {
			return nil, err
		}
		findings, err := checkFile(name, string(source))
		if err != nil {
			return nil, err
		}
		for _, f := range findings {
			if slices.ContainsFunc(changes[name], f.overlaps) {
				reports = append(reports, fmt.Sprintf("%s:%d: %s", name, f.first, f.message))
			}
		}
	}
	return reports, nil
}
