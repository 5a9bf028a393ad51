package management

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"slices"

	textfile "github.com/balsa-broker/balsa/internal/textfile"
	"github.com/balsa-broker/balsa/service/auth"
)

// Definitions holds the top-level fields of a definitions file.
type Definitions map[string]json.RawMessage

// ParseDefinitions parses the text of a definitions file. It does not validate the entries.
func ParseDefinitions(b []byte) (Definitions, error) {
	d := Definitions{}
	if err := json.Unmarshal(b, &d); err != nil {
		return nil, textfile.WithLocation(b, err)
	}
	if !slices.ContainsFunc(DefinitionLists, func(list string) bool { return d[list] != nil }) {
		keys := slices.Sorted(maps.Keys(d)) // Report only keys, because values may be passwords.
		return nil, fmt.Errorf("it has no queues, exchanges, users or similar lists; its keys include %.40q",
			keys[:min(len(keys), 10)])
	}
	return d, nil
}

// IsComment reports whether a field is unknown and holds no list of entries, like "$schema".
func (d Definitions) IsComment(name string) bool {
	if slices.Contains(slices.Concat(DefinitionLists, originFields, vhostFields), name) {
		return false
	}
	var entries []json.RawMessage
	return json.Unmarshal(d[name], &entries) != nil || len(entries) == 0
}

// Load imports definitions on behalf of the broker. Unlike an import over HTTP, it does not compare existing queues and
// exchanges with their entries, because a later change to one of them must not prevent a restart. If entries fail, it
// imports the others and returns an error that lists the failed ones.
func (a *API) Load(ctx context.Context, d Definitions) (*ImportReport, error) {
	r, err := ownRequest(ctx)
	if err != nil {
		return nil, err
	}
	r, session := a.handlers.openSession(r)
	defer session.Close()

	i := &importer{a: a.handlers, r: r, parts: maps.Clone(d), atStartup: true}
	maps.DeleteFunc(i.parts, func(name string, _ json.RawMessage) bool { return d.IsComment(name) })
	if err := i.run(); err != nil {
		return nil, err
	}
	if len(i.report.NotTaken) > 0 {
		return nil, &importError{i.report.NotTaken}
	}
	return &i.report, nil
}

// LoadAccount creates the virtual hosts that are missing. Unless name is empty, it also makes that user an
// administrator with the password, but only if one of the two differs from the previous call in this cluster.
func (a *API) LoadAccount(ctx context.Context, name, password string, vhosts []string) error {
	r, err := ownRequest(ctx)
	if err != nil {
		return err
	}
	r, session := a.handlers.openSession(r)
	defer session.Close()

	if name != "" {
		if err := a.handlers.loadAdministrator(r, name, password); err != nil {
			return fmt.Errorf("creating the user %.100q: %w", name, err)
		}
	}
	for _, vhost := range vhosts {
		if err := a.handlers.createVHost(r, vhost); err != nil {
			return fmt.Errorf("creating the virtual host %.100q: %w", vhost, err)
		}
	}
	return nil
}

// ownRequest returns a request with which the broker itself calls the handlers.
func ownRequest(ctx context.Context) (*http.Request, error) {
	ctx = auth.WithIdentity(ctx, auth.Identity{Operator: true})
	return http.NewRequestWithContext(ctx, http.MethodPost, "/api/definitions", http.NoBody)
}

// OnlyGuest reports whether valid definitions have no user except RabbitMQ's default, which an import skips.
func OnlyGuest(definitions []byte) bool {
	var d struct{ Users []user }
	return json.Unmarshal(definitions, &d) == nil &&
		!slices.ContainsFunc(d.Users, func(u user) bool { return !u.isDefaultGuest() })
}
