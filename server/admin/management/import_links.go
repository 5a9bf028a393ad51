package management

// Links are imported last. A shovel declares the queues that it misses, and would give them other arguments than the
// file does.

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/service/auth"
	"github.com/balsa-broker/balsa/service/link"
	"github.com/balsa-broker/balsa/service/link/definition"
)

// SplitLinks separates the entries of the list "parameters" that define links from the others.
func SplitLinks(parameters json.RawMessage) (others, links json.RawMessage) {
	var entries, found []json.RawMessage
	if json.Unmarshal(parameters, &entries) != nil {
		return parameters, nil
	}
	entries = slices.DeleteFunc(entries, func(entry json.RawMessage) bool {
		defines := slices.Contains(meta.LinkComponents, referencesOf(entry).Component)
		if defines {
			found = append(found, entry)
		}
		return defines
	})
	if len(found) == 0 {
		return parameters, nil
	}
	others, _ = json.Marshal(entries) // they are valid JSON
	links, _ = json.Marshal(found)
	return others, links
}

// localQueuesOf returns the queues of this cluster that an entry of the list "parameters" would declare.
func localQueuesOf(entry json.RawMessage) (queues []meta.QueueName) {
	var p componentParameter
	_ = json.Unmarshal(entry, &p) // a malformed entry declares nothing
	d, err := definition.Parse(p.Component, p.Value, definition.Options{})
	if err != nil || d.Shovel == nil {
		return nil
	}
	for _, end := range []definition.End{d.Shovel.From.End, d.Shovel.To.End} {
		for _, u := range end.URIs {
			if u.Local && end.Queue != "" {
				queues = append(queues, meta.QueueName{VHost: u.VHost, Name: end.Queue})
			}
		}
	}
	return queues
}

// MoveLinks makes the local URIs in a list of links name the virtual host `to` instead of `from`.
func MoveLinks(links json.RawMessage, from, to string) json.RawMessage {
	var entries []map[string]json.RawMessage
	if from == to || json.Unmarshal(links, &entries) != nil {
		return links
	}
	for _, entry := range entries {
		if entry["value"] != nil && entry["vhost"] == nil {
			entry["value"] = movedLink(entry["value"], from, to)
		}
	}
	moved, _ := json.Marshal(entries) // they are valid JSON
	return moved
}

func movedLink(value json.RawMessage, from, to string) json.RawMessage {
	return definition.WithRenamedVHosts(value, Renaming{VHosts: map[string]string{from: to}}.vhost)
}

// link imports a shovel, an upstream or a set of upstreams.
func (i *importer) link(p *componentParameter) error {
	key := meta.ParameterKey{Component: p.Component, VHost: i.vhostOf(p.VHost), Name: p.Name}
	if !i.a.Node.Image().HasVHost(key.VHost) {
		return fmt.Errorf("there is no vhost '%s'", key.VHost)
	}
	value := movedLink(p.Value, cmp.Or(p.VHost, i.original, key.VHost), key.VHost)

	// A restart must not bring back a shovel that has finished, or that an operator has deleted.
	var loaded []meta.Parameter
	if i.atStartup {
		record := loadedKey("link", key)
		last := parameterValue[loadedEntry](i.a.Node.Image(), record)
		if last.Password.matches(digestOf(value)) {
			return nil
		}
		loaded = append(loaded, parameter(record, loadedEntry{Password: newFingerprint(digestOf(value))}))
	}

	request := link.Request{Key: key, Value: value, By: auth.IdentityOfRequest(i.r), MayLackPasswords: true}
	if i.pausesLinks {
		request.Paused = new(true)
	}
	changes, d, err := link.Set(i.a.Node.Image(), request)
	if err != nil {
		return err
	}
	for _, u := range d.URIs {
		if i.confined && u.Local && u.VHost != key.VHost {
			return skip("it uses the virtual host " + u.VHost + ", and this import changes only " + key.VHost)
		}
	}
	if err := i.a.setParameters(i.r.Context(), append(changes, loaded...)...); err != nil {
		return err
	}

	name := fmt.Sprintf("parameters %s %s in vhost %s: ", key.Component, key.Name, key.VHost)
	if len(d.Missing) > 0 {
		i.add(&i.report.Notes, name+"it does not run, because the file lacks the password of "+d.Missing[0])
	} else if len(changes) > 0 && d.Set == nil && i.pausesLinks {
		i.add(&i.report.Notes, name+"it is paused here; resume it with `balsa link resume` once the source is off")
	} else if len(changes) > 0 && d.Set == nil {
		i.add(&i.report.Notes, name+"its links now run here; if they also run in the old cluster, delete them there")
	}
	return nil
}
