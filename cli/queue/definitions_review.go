package queue

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/humanize"
	"github.com/balsa-broker/balsa/server/admin/management"
)

// rename returns the definitions with the names that the flags ask for.
func (i *definitionsImport) rename(c *cli.Context, parts management.Definitions) (management.Definitions, error) {
	for _, name := range []string{"user-prefix", "members-of"} {
		// An unset shell variable must not make a team's administrators those of the cluster.
		if c.IsSet(name) && c.String(name) == "" {
			return nil, base.Usagef("--%s is empty; check whether a shell variable is unset", name)
		}
	}
	n, err := management.ParseRenaming(c.StringSlice("rename-vhost"), c.String("user-prefix"), c.String("members-of"))
	if err != nil {
		return nil, base.Usagef("%v", err)
	}

	parts, skipped, err := n.Apply(parts, i.vhost)
	if err != nil {
		return nil, base.Usagef("%v", err)
	}
	i.renames = n.Renames()
	i.Skipped = append(i.Skipped, skipped...)
	return parts, nil
}

// preview returns the lines of a dry run about the names that are in use, and about the result of a renaming.
func (i *definitionsImport) preview(ctx context.Context, parts management.Definitions) (lines []string, _ error) {
	path := i.reviewPath() + "&collisions=true"
	for _, list := range management.DefinitionLists {
		var entries []json.RawMessage
		_ = json.Unmarshal(parts[list], &entries) // The import reports a malformed list.
		if i.renames && len(entries) > 0 {
			var names []string
			for index, entry := range entries {
				names = append(names, strings.TrimPrefix(management.EntryName(list, index, entry), list+" "))
			}
			lines = append(lines, fmt.Sprintf("would import %d %s: %s", len(entries), list, humanize.List(names, 5)))
		}

		for slices.Contains(management.CollidingLists, list) && len(entries) > 0 {
			n := batchSize(entries)
			body := map[string]any{list: entries[:n], "original_vhost_name": parts["original_vhost_name"]}
			var r management.ImportReview
			_, err := i.client.Do(ctx, http.MethodPost, path, body, &r)
			if err != nil && !api.HasStatus(err, http.StatusNotFound) { // The review has reported an older broker.
				return nil, err
			}
			lines = append(lines, r.Collisions...)
			entries = entries[max(n, 1):]
		}
	}
	for _, line := range i.Skipped {
		lines = append(lines, "would skip "+line)
	}
	return lines, nil
}

func (i *definitionsImport) reviewPath() string {
	return strings.TrimSuffix(management.ReviewPath+"/"+url.PathEscape(i.vhost), "/") + "?keep-vhosts=true"
}

// confirm reports whether the import may begin. It asks if existing users would change or messages would be
// deleted, and ends a dry run.
func (i *definitionsImport) confirm(c *cli.Context, parts management.Definitions) (bool, error) {
	changes, err := i.review(c.Context, parts)
	switch {
	case api.HasStatus(err, http.StatusNotFound) && i.hasVHost(c.Context):
		changes = []string{"the broker's version cannot check whether existing users get new permissions"}
	case err != nil:
		return false, err
	}

	if c.Bool("dry-run") {
		preview, err := i.preview(c.Context, parts)
		if err != nil {
			return false, err
		}
		result := map[string]any{
			"dry_run": true, "changes": append([]string{}, changes...), "notes": append([]string{}, preview...),
		}
		return false, base.ShowText(c, result, func(w io.Writer) error {
			for _, line := range slices.Concat(preview, changes) {
				fmt.Fprintln(w, base.OneLine(line))
			}
			if len(changes) == 0 {
				fmt.Fprintln(w, "no existing user would get another password or more access")
				fmt.Fprintln(w, "no policy would delete stored messages")
			}
			_, err := fmt.Fprintln(w, "nothing was changed")
			return err
		})
	}
	if len(changes) == 0 {
		return true, nil
	}
	if c.Args().First() == "-" && !c.Bool("yes") { // standard input has been read to its end
		return false, base.Usagef("%s; use --yes to confirm. Nothing was changed", strings.Join(changes, "; "))
	}
	return base.RequireConsent(c, strings.Join(changes, "; "))
}

// hasVHost distinguishes a missing virtual host from a missing route.
func (i *definitionsImport) hasVHost(ctx context.Context) bool {
	return i.vhost == "" || i.client.Get(ctx, "/api/vhosts/"+url.PathEscape(i.vhost), new(json.RawMessage)) == nil
}

// review returns the changes that need the operator's consent.
func (i *definitionsImport) review(ctx context.Context, parts management.Definitions) (changes []string, err error) {
	path := i.reviewPath()
	var original string
	_ = json.Unmarshal(parts["original_vhost_name"], &original) // Only an export of one virtual host has this field.
	ask := func(body map[string]any) error {
		var r management.ImportReview
		body["original_vhost_name"] = original
		_, err := i.client.Do(ctx, http.MethodPost, path, body, &r)
		changes = append(changes, r.Changes...)
		return err
	}

	// Policies depend on each other, so they are reviewed as they are imported: together, if they fit.
	lists := []string{"users", "permissions", "topic_permissions"}
	switch {
	case parts["policies"] == nil && parts["parameters"] == nil:
	case !policiesFitTogether(parts):
		lists = append(lists, "policies", "parameters")
	default:
		if err := ask(map[string]any{"policies": parts["policies"], "parameters": parts["parameters"]}); err != nil {
			return nil, err
		}
	}

	for _, list := range lists {
		var entries []json.RawMessage
		_ = json.Unmarshal(parts[list], &entries) // The import reports a malformed list, or an entry that is too large.
		for len(entries) > 0 {
			n := batchSize(entries)
			if n > 0 {
				if err := ask(map[string]any{list: entries[:n]}); err != nil {
					return nil, err
				}
			}
			entries = entries[max(n, 1):]
		}
	}
	return changes, nil
}
