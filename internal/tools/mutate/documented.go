package main

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
)

// pages are the design pages with tables of rules. The first cell of a row is the rule's number.
var pages = []string{
	"docs/design/safety.md", "docs/design/queues.md", "docs/design/share.md", "docs/design/sleep.md",
	"docs/design/rocketmq.md", "docs/design/tiered.md", "docs/design/backup.md", "docs/design/object-store.md",
	"docs/design/mirror.md", "docs/design/schemas.md", "docs/design/gateway.md", "docs/design/links.md",
	"docs/design/mirror-queues.md", "docs/design/rocketmq-grpc.md",
}

var ruleRow = regexp.MustCompile(`(?m)^\| ([QSLRMTEGAK]?[0-9]+) \|`)

// documented returns the rules that the design pages state.
func documented(root string) ([]rule, error) {
	var rules []rule
	for _, page := range pages {
		text, err := os.ReadFile(filepath.Join(root, page))
		if err != nil {
			return nil, err
		}
		rows := ruleRow.FindAllSubmatch(text, -1)
		if len(rows) == 0 {
			return nil, fmt.Errorf("%s has no table of rules", page)
		}
		for _, row := range rows {
			var r rule
			if err := r.Set(string(row[1])); err != nil {
				return nil, fmt.Errorf("%s: rule %s: %w", page, row[1], err)
			}
			rules = append(rules, r)
		}
	}
	return rules, nil
}

// checkSelection returns an error if the selected rule is not documented, or has no removal (a patch that disables the
// rule). Zero selects all documented rules.
func checkSelection(root string, only rule) error {
	rules, err := documented(root)
	if err != nil {
		return err
	}
	if only != 0 {
		if !slices.Contains(rules, only) {
			return fmt.Errorf("there is no rule %s: `make mutation-tests LIST=1` lists the rules", only)
		}
		rules = []rule{only}
	}
	untested := slices.DeleteFunc(rules, func(r rule) bool {
		return slices.ContainsFunc(removals, func(x removal) bool { return x.rule == r })
	})
	if len(untested) > 0 {
		return fmt.Errorf("these rules have no removal in internal/tools/mutate: %v", untested)
	}
	return nil
}
