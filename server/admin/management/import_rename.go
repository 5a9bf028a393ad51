package management

// This file gives the entries of a definitions file other names before they are imported, so that a second RabbitMQ can
// move in beside the first. It also finds the names that are taken.

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/service/link/definition"
)

// Renaming says under which names a definitions file is imported. The zero value changes nothing.
type Renaming struct {
	VHosts     map[string]string // the new names of virtual hosts, by their names in the file
	UserPrefix string
	// MembersOf makes all users members of this virtual host, which is given by its new name.
	MembersOf string
}

// ParseRenaming validates a renaming. Each of the vhosts has the form OLD=NEW.
func ParseRenaming(vhosts []string, userPrefix, membersOf string) (Renaming, error) {
	n := Renaming{VHosts: map[string]string{}, UserPrefix: userPrefix, MembersOf: membersOf}
	for _, pair := range vhosts {
		old, renamed, _ := strings.Cut(pair, "=")
		if old == "" || renamed == "" || n.VHosts[old] != "" {
			return n, fmt.Errorf("%.300q does not rename a virtual host: use OLD=NEW, once for each", pair)
		}
		n.VHosts[old] = renamed
	}

	switch {
	case strings.HasPrefix(userPrefix, "@"):
		return n, errors.New("the prefix of users cannot begin with @")
	case membersOf == meta.DefaultVHost:
		return n, errors.New("the virtual host / has no members; its users belong to the whole cluster")
	}
	return n, nil
}

func renamingOf(query url.Values) (Renaming, error) {
	return ParseRenaming(query["rename-vhost"], query.Get("user-prefix"), query.Get("members-of"))
}

// Renames reports whether the renaming changes anything.
func (n Renaming) Renames() bool { return len(n.VHosts) > 0 || n.UserPrefix != "" || n.MembersOf != "" }

func (n Renaming) vhost(name string) string { return cmp.Or(n.VHosts[name], name) }

// user returns the stored name of a user of the file, who may be a member of a team already.
func (n Renaming) user(name string) string {
	home, login := meta.SplitQualified(name)
	if home != meta.DefaultVHost {
		home = n.vhost(home)
	}
	return meta.Qualify(cmp.Or(n.MembersOf, home), n.UserPrefix+login)
}

// renamer applies a Renaming to one file.
type renamer struct {
	Renaming
	implied string          // the virtual host of entries that name none, or "" if the importer chooses it
	named   map[string]bool // the virtual hosts of the file, by their names there
	guest   bool            // the file has RabbitMQ's default user, which is skipped
	skipped []string
}

// Apply returns the definitions with their new names, and a line for each entry that it has omitted. The argument vhost
// is the virtual host that the import is given for entries without one, or "". Malformed entries are left to the
// import.
func (n Renaming) Apply(d Definitions, vhost string) (_ Definitions, skipped []string, _ error) {
	if !n.Renames() {
		return d, nil, nil
	}
	d = maps.Clone(d)
	r := &renamer{Renaming: n, named: map[string]bool{}}

	// An export of one virtual host names it only once.
	var original string
	_ = json.Unmarshal(d["original_vhost_name"], &original) // most files lack this field
	if original != "" {
		r.named[original] = true
		d["original_vhost_name"] = encodeText(n.vhost(original))
	}
	if vhost == "" {
		r.implied = cmp.Or(original, meta.DefaultVHost)
	}

	// The lists are in dependency order, so users precede their permissions.
	for _, list := range DefinitionLists {
		var entries []json.RawMessage
		if list == "global_parameters" || json.Unmarshal(d[list], &entries) != nil {
			continue
		}
		kept := []json.RawMessage{}
		for index, entry := range entries {
			renamed, reason := r.entry(list, entry)
			if reason != "" {
				r.skipped = append(r.skipped, EntryName(list, index, entry)+": "+reason)
				continue
			}
			kept = append(kept, renamed)
		}
		d[list], _ = json.Marshal(kept) // they are valid JSON
	}

	// A misspelled name would import everything into the virtual host that was to be spared.
	for _, old := range slices.Sorted(maps.Keys(n.VHosts)) {
		if !r.named[old] {
			return nil, nil, fmt.Errorf("the file has no virtual host %.300q to rename", old)
		}
	}

	// Another virtual host of the file is not the team's, and its name may be that of another team here.
	for _, old := range slices.Sorted(maps.Keys(r.named)) {
		if n.MembersOf != "" && old != n.MembersOf && n.VHosts[old] == "" {
			return nil, nil, fmt.Errorf("the file also has the virtual host %.300q. Rename it too; renaming it to "+
				"its own name imports into the virtual host of that name here", old)
		}
	}
	r.declareVHosts(d)
	return d, r.skipped, nil
}

// entry returns an entry of a list with its new names, or the reason for omitting it.
func (r *renamer) entry(list string, entry json.RawMessage) (_ json.RawMessage, omitted string) {
	var all map[string]json.RawMessage
	if json.Unmarshal(entry, &all) != nil || all == nil {
		return entry, ""
	}

	// The import ignores the case of keys, so no other spelling of a changed one may remain.
	set := func(key, value string) {
		maps.DeleteFunc(all, func(other string, _ json.RawMessage) bool { return strings.EqualFold(other, key) })
		all[key] = encodeText(value)
	}
	e := referencesOf(entry)
	switch list {
	case "vhosts":
		r.named[e.Name] = true
		set("name", r.vhost(e.Name))
	case "users":
		var u user
		if decodeObject(entry, &u) == nil && u.isDefaultGuest() {
			r.guest = true
			return nil, defaultGuestReason
		}
		if e.Name != "" {
			set("name", r.user(e.Name))
		}
	default:
		if old := cmp.Or(e.VHost, r.implied); old != "" {
			r.named[old] = true
			e.VHost = r.vhost(old)
			set("vhost", e.VHost)
		}
	}

	if list == "parameters" && slices.Contains(meta.LinkComponents, e.Component) && all["value"] != nil {
		all["value"] = definition.WithRenamedVHosts(all["value"], func(old string) string {
			r.named[old] = true
			return r.vhost(old)
		})
	}
	if (list == "permissions" || list == "topic_permissions") && e.User != "" {
		switch {
		case r.guest && e.User == "guest":
			return nil, "the user is not imported"
		case r.MembersOf != "" && e.VHost != "" && e.VHost != r.MembersOf:
			return nil, "a member of " + r.MembersOf + " cannot use another virtual host"
		}
		set("user", r.user(e.User))
	}
	renamed, _ := json.Marshal(all) // the values are valid JSON
	return renamed, ""
}

// declareVHosts adds the new names that the list of virtual hosts lacks. A file need not list the default one.
func (r *renamer) declareVHosts(d Definitions) {
	var entries []json.RawMessage
	if len(r.VHosts) == 0 || (d["vhosts"] != nil && json.Unmarshal(d["vhosts"], &entries) != nil) {
		return
	}
	for _, name := range slices.Sorted(maps.Values(r.VHosts)) {
		if !slices.ContainsFunc(entries, func(e json.RawMessage) bool { return referencesOf(e).Name == name }) {
			entry, _ := json.Marshal(map[string]string{"name": name}) // cannot fail
			entries = append(entries, entry)
		}
	}
	d["vhosts"], _ = json.Marshal(entries) // they are valid JSON
}

func encodeText(text string) json.RawMessage {
	encoded, _ := json.Marshal(text) // cannot fail
	return encoded
}

// CollidingLists names the lists whose entries can find their names taken.
var CollidingLists = []string{"vhosts", "users", "policies", "exchanges", "queues"}

// collisions returns a line for each entry whose name is in use. It changes nothing.
func (i *importer) collisions() (lines []string) {
	img := i.a.Node.Image()
	reviewer := &importer{a: i.a, r: i.r, vhost: i.vhost, confined: i.confined, parts: maps.Clone(i.parts)}
	reviewer.chooseVHost()

	for _, list := range CollidingLists {
		for index, entry := range reviewer.entries(list) {
			e := referencesOf(entry)
			name := meta.QueueName{VHost: reviewer.vhostOf(e.VHost), Name: e.Name}
			if what := collision(img, list, name); what != "" {
				lines = append(lines, EntryName(list, i.first+index, entry)+": "+what)
			}
		}
	}
	return lines
}

// collision says what the import does about the present owner of a name, or returns "" if the name is free.
func collision(img *meta.Image, list string, name meta.QueueName) string {
	const shared = "it exists, so both would use the same one; the import fails if they differ"
	login := meta.PlainName(name.Name)
	switch {
	case list == "vhosts" && name.Name != meta.DefaultVHost && img.HasVHost(name.Name):
		return "it exists, and would get the file's entries in addition to its own"
	case list == "users" && img.User(name.Name) != nil:
		return "it exists, so both would be the same user"
	case list == "users" && img.User(img.StoredUser(login)) != nil:
		return "its login is taken in another virtual host, so it needs a prefix"
	case list == "policies" && img.Policies.Get(name) != nil:
		return "it exists, and would be replaced"
	case name.Name == "" || strings.HasPrefix(name.Name, "amq."):
	case list == "queues" && isPlainTopic(img.Queue(name.VHost, name.Name)):
		return "a topic has this name, so the import fails unless the entry is a stream"
	case list == "exchanges" && img.Exchange(name.VHost, name.Name) != nil,
		list == "queues" && img.Queue(name.VHost, name.Name) != nil:
		return shared
	}
	return ""
}

func isPlainTopic(t *meta.Topic) bool { return t != nil && t.Queue == nil }
