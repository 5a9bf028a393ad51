package schema

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/balsa-broker/balsa/service/schema/format"
	"github.com/balsa-broker/balsa/service/schema/parser"
	"github.com/balsa-broker/balsa/service/schema/serde"
)

// catalog indexes versions by SUBJECT:VERSION.
type catalog map[string]version

func catalogOf(versions []version) catalog {
	c := catalog{}
	for _, v := range versions {
		c[v.String()] = v
	}
	return c
}

func (v version) references() (refs []parser.Reference) {
	for _, r := range v.References {
		subject := serde.Qualify(r.Subject, v.Subject)
		refs = append(refs, parser.Reference{Name: r.Name, Subject: subject, Version: int32(r.Version)})
	}
	return refs
}

func nameOf(r parser.Reference) string {
	return version{Subject: r.Subject, Version: int(r.Version)}.String()
}

func (v version) qualifiedID() string { return serde.ContextOf(v.Subject) + strconv.Itoa(v.ID) }

// sameSchema reports whether two versions have the same schema. Registries differ in how they format its text.
func (c catalog) sameSchema(a, b version) bool {
	if a.Type != b.Type || !slices.Equal(a.references(), b.references()) ||
		!sameMembers(a.Metadata, b.Metadata) || !sameMembers(a.RuleSet, b.RuleSet) {
		return false
	}
	if a.Schema == b.Schema {
		return true
	}
	imports, err := parser.Resolve(a.references(), func(r parser.Reference) (string, []parser.Reference, error) {
		v := c[nameOf(r)]
		return v.Schema, v.references(), nil
	})
	first, firstErr := parser.Parse(a.Type, format.Source{Text: a.Schema, Imports: imports, Lax: true})
	second, secondErr := parser.Parse(b.Type, format.Source{Text: b.Schema, Imports: imports, Lax: true})
	return errors.Join(err, firstErr, secondErr) == nil && first.Text() == second.Text()
}

func sameMembers(a, b map[string]any) bool { return hasMembers(a, b) && hasMembers(b, a) }

// hasMembers reports whether a JSON object has the wanted members. Registries differ in whether they omit empty ones.
func hasMembers(object, wanted map[string]any) bool {
	for name, value := range wanted {
		if !reflect.DeepEqual(value, object[name]) && (!isEmpty(value) || !isEmpty(object[name])) {
			return false
		}
	}
	return true
}

func isEmpty(value any) bool {
	switch v := value.(type) {
	case map[string]any:
		return len(v) == 0
	case []any:
		return len(v) == 0
	}
	return value == nil
}

// prepare checks an archive from a file, and sorts its versions so that each follows those that it references.
func (a *archive) prepare() error {
	if a.Format != archiveFormat {
		return fmt.Errorf("this is not the output of balsa schema export in format %d", archiveFormat)
	}
	waiting := catalog{}
	for i, v := range a.Versions {
		if v.Subject == "" || v.Schema == "" || v.Version < 1 || v.ID < 1 || max(v.Version, v.ID) > math.MaxInt32 {
			return fmt.Errorf(`entry %d of "versions" needs a subject, a schema, and a version and an ID from 1`, i+1)
		}
		v.Type, v.Subject = cmp.Or(v.Type, format.Avro), serde.Qualify(v.Subject, "")
		if _, twice := waiting[v.String()]; twice {
			return fmt.Errorf("%s occurs twice", v)
		}
		waiting[v.String()] = v
	}
	a.Versions = nil
	var visit func(name string)
	visit = func(name string) {
		v, ok := waiting[name]
		if !ok {
			return // The registry refuses a reference that is missing or circular.
		}
		delete(waiting, name)
		for _, r := range v.references() {
			visit(nameOf(r))
		}
		a.Versions = append(a.Versions, v)
	}
	for _, v := range slices.SortedFunc(maps.Values(waiting), func(a, b version) int {
		return cmp.Or(cmp.Compare(a.Version, b.Version), cmp.Compare(a.Subject, b.Subject))
	}) {
		visit(v.String())
	}
	return nil
}

// plan is the difference between an archive and a registry. After an import, an empty plan proves its success.
type plan struct {
	add       []version
	remove    []version // to be soft-deleted after all are added
	configs   []settings
	modes     map[string]string // the modes that differ; "" stands for none
	oldModes  map[string]string
	unchanged int
	conflicts []string
	effects   []string // the changes to what the registry already has
	newGUIDs  []string // versions that the registry has under another GUID
}

func newPlan(wanted, present *archive) *plan {
	p := &plan{modes: map[string]string{}, oldModes: map[string]string{}}
	p.compareVersions(wanted.Versions, present.Versions)
	old := map[string]settings{}
	for _, s := range present.Settings {
		old[s.Subject], p.oldModes[s.Subject] = s, s.Mode
	}
	for _, v := range wanted.Versions {
		if p.oldModes[v.Subject] == modeImport { // An earlier import was killed.
			p.modes[v.Subject] = ""
		}
	}
	for _, s := range wanted.Settings {
		before := old[s.Subject]
		if !hasMembers(before.Config, s.Config) {
			p.configs = append(p.configs, s)
			if len(before.Config) > 0 {
				p.effects = append(p.effects, fmt.Sprintf("the import changes the settings of %s: %s", s,
					describeChanges(before.Config, s.Config)))
			}
		}
		switch s.Mode {
		case "":
		case before.Mode:
			delete(p.modes, s.Subject)
		default:
			p.modes[s.Subject] = s.Mode
			if before.Mode != "" {
				p.effects = append(p.effects, fmt.Sprintf("the import sets the mode of %s to %s", s, s.Mode))
			}
		}
	}
	p.protectReadOnly(wanted.Settings)
	return p
}

// protectReadOnly refuses to change a subject that only the registry marks as read-only. The import would have to
// replace that mode, and could not restore it after being killed.
func (p *plan) protectReadOnly(wanted []settings) {
	changed := map[string]bool{}
	for _, v := range slices.Concat(p.add, p.remove) {
		changed[v.Subject] = true
	}
	for _, s := range p.configs {
		changed[s.Subject] = true
	}
	for _, s := range wanted {
		if s.Mode != "" {
			delete(changed, s.Subject)
		}
	}
	for _, subject := range slices.Sorted(maps.Keys(changed)) {
		if mode := p.oldModes[subject]; strings.HasPrefix(mode, "READONLY") {
			p.conflicts = append(p.conflicts, fmt.Sprintf("%s is in the mode %s", settings{Subject: subject}, mode))
		}
	}
}

func describeChanges(before, after map[string]any) string {
	var changes []string
	for _, name := range slices.Sorted(maps.Keys(after)) {
		switch old, set := before[name]; {
		case !set:
			changes = append(changes, fmt.Sprintf("%s to %v", name, after[name]))
		case !reflect.DeepEqual(old, after[name]):
			changes = append(changes, fmt.Sprintf("%s from %v to %v", name, old, after[name]))
		}
	}
	return strings.Join(changes, ", ")
}

func (p *plan) compareVersions(wanted, present []version) {
	byName, known, byID := catalogOf(present), catalogOf(slices.Concat(present, wanted)), map[string]version{}
	for _, v := range present {
		byID[v.qualifiedID()] = v
	}
	for _, v := range wanted {
		old, exists := byName[v.String()]
		owner, taken := byID[v.qualifiedID()]
		refs := v.references()
		missing := slices.IndexFunc(refs, func(r parser.Reference) bool { return known[nameOf(r)].Version == 0 })
		switch {
		case exists && old.ID != v.ID:
			p.conflicts = append(p.conflicts, fmt.Sprintf("%s has the ID %d instead of %d", v, old.ID, v.ID))
		case taken && !known.sameSchema(v, owner):
			p.conflicts = append(p.conflicts, fmt.Sprintf("the ID %d of %s has another schema in %s", v.ID, v, owner))
		case exists && old.Deleted == v.Deleted:
			p.unchanged++
			if v.GUID != "" && v.GUID != old.GUID {
				p.newGUIDs = append(p.newGUIDs, v.String())
			}
		case exists && v.Deleted:
			p.remove = append(p.remove, v)
			p.effects = append(p.effects, fmt.Sprintf("the import soft-deletes %s", v))
		case missing >= 0:
			p.conflicts = append(p.conflicts,
				fmt.Sprintf("%s references %s, which does not exist", v, nameOf(refs[missing])))
		default:
			byID[v.qualifiedID()] = v
			p.add = append(p.add, v)
			if v.Deleted {
				p.remove = append(p.remove, v)
			}
			if exists {
				p.effects = append(p.effects, fmt.Sprintf("the import restores the soft-deleted %s", v))
			}
		}
	}
}

// differences describes everything that the plan would change or cannot change.
func (p *plan) differences() []string {
	out := slices.Clone(p.conflicts)
	for _, v := range p.add {
		out = append(out, fmt.Sprintf("%s is missing", v))
	}
	for _, v := range p.remove {
		out = append(out, fmt.Sprintf("%s is not soft-deleted", v))
	}
	for _, s := range p.configs {
		out = append(out, fmt.Sprintf("the settings of %s differ", s))
	}
	for _, subject := range slices.Sorted(maps.Keys(p.modes)) {
		out = append(out, fmt.Sprintf("the mode of %s differs", settings{Subject: subject}))
	}
	return out
}
