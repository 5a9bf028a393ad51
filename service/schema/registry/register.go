package registry

import (
	"cmp"
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/balsa-broker/balsa/service/schema/format"
	"github.com/balsa-broker/balsa/service/schema/frame"
	"github.com/balsa-broker/balsa/service/schema/store"
)

// versionProperty is the property of metadata in which Confluent repeats the number of the version.
const versionProperty = "confluent:version"

// Lookup returns the version of a subject that equals a schema.
func (s *Session) Lookup(subject store.Subject, in Submission, deleted bool) (*store.Version, error) {
	if _, err := s.Version(subject, Latest, deleted); err != nil {
		return nil, err
	}
	c, err := s.prepare(subject, in)
	if err != nil {
		return nil, err
	}
	v, err := s.find(c, deleted)
	if v == nil && err == nil {
		err = SchemaNotFound.Errorf("Schema not found in subject '%s'", subject)
	}
	return v, err
}

// Register returns the version of a subject that equals a schema, and adds one if there is none.
func (s *Session) Register(subject store.Subject, in Submission) (*store.Version, error) {
	if err := s.Require(s.on(opRegister, subject)); err != nil {
		return nil, err
	}
	c, err := s.prepare(subject, in)
	if err != nil {
		return nil, err
	}
	importing := s.effectiveMode(subject) == store.Import
	if importing && in.ID > 0 {
		return s.importVersion(c, in)
	}
	v, err := s.find(c, false)
	if err != nil || (v != nil && (in.ID <= 0 || in.ID == v.ID) && (in.Version <= 0 || in.Version == v.Number)) {
		return v, err
	}
	if err := s.checkAddition(c); err != nil {
		return nil, err
	}
	switch {
	case importing:
		return nil, NotPermitted.Errorf("Subject %s is in IMPORT mode, so a new schema needs an ID. "+
			"If an import was interrupted, run it again.", subject)
	case in.ID > 0:
		return nil, NotPermitted.Errorf("Subject %s is not in IMPORT mode, so a schema cannot choose its ID.", subject)
	}
	if err := s.checkNew(c); err != nil {
		return nil, err
	}
	return s.add(c, in.Version)
}

// checkAddition has the checks that apply to both registration and import.
func (s *Session) checkAddition(c *candidate) error {
	if err := cmp.Or(s.checkWritable(c.subject), checkName(c.subject), s.checkRoom()); err != nil {
		return err
	}
	switch {
	case c.subject.Name == "":
		return InvalidSubject.Errorf("%q is a context, and not a subject.", c.subject)
	case c.RuleSet != "":
		return errRules
	case len(c.Text) > format.MaxTextBytes:
		return errTextTooLarge
	}
	// A new context would escape the defaults that an administrator has set for the others.
	if !s.State.KnowsContext(c.subject.Context) {
		if err := s.Require(s.onHome(opAdminister)); err != nil {
			return Forbidden.Errorf("The context %s is new. %v", c.subject.Context, err)
		}
	}
	// A reference lets everybody who reads this subject read the referenced version.
	for _, r := range c.References {
		if err := s.Require(s.on(opRead, store.ParseSubject(r.Subject, c.subject.Context))); err != nil {
			return err
		}
	}
	return checkMetadata(c.Metadata, InvalidSchema)
}

// checkName refuses the names that cannot be stored or addressed.
func checkName(subject store.Subject) error {
	name := subject.String()
	switch {
	case len(name) > maxNameBytes:
		return InvalidSubject.Errorf("The name of a subject has at most %d bytes.", maxNameBytes)
	case !utf8.ValidString(name), strings.ContainsFunc(name, unicode.IsControl):
		return InvalidSubject.Errorf("The subject %q has a control character, or is not UTF-8.", name)
	case store.ParseSubject(name, "") != subject, strings.HasPrefix(subject.Name, ":*:"),
		subject.Name == ".", subject.Name == "..", subject.Name == "*", subject.Name == "__GLOBAL",
		strings.HasPrefix(subject.Name, "__balsa_"), subject.Context == store.Global && subject.Name != "":
		return InvalidSubject.Errorf("The name %q is reserved.", name)
	}
	return nil
}

// checkNew has the checks that an import skips.
func (s *Session) checkNew(c *candidate) error {
	if err := s.canonicalize(c); err != nil {
		return err
	}
	if err := s.checkValid(c); err != nil {
		return err
	}
	if hasRules(c.config.DefaultRuleSet) || hasRules(c.config.OverrideRuleSet) {
		return InvalidRuleSet.Errorf("The configuration of %s adds rules to new versions, which Balsa cannot do. "+
			"Delete that configuration to register versions without them.", c.subject)
	}
	reasons, err := s.compare(c, s.predecessors(c))
	if len(reasons) > 0 {
		return Incompatible.Errorf("Schema being registered is incompatible with an earlier schema for subject %q "+
			"(%s). %s", c.subject, c.config.Level, strings.Join(reasons, " "))
	}
	return err
}

// checkValid refuses what only stored schemas may have.
func (s *Session) checkValid(c *candidate) error {
	for _, r := range c.References {
		if s.State.Version(store.ParseSubject(r.Subject, c.subject.Context), r.Version).Deleted {
			return InvalidSchema.Errorf("Invalid reference %q: version %d of %s is deleted.",
				r.Name, r.Version, r.Subject)
		}
	}
	return c.flaw
}

// add makes a candidate the next version of its subject. If expected is positive, it must be that version's number.
func (s *Session) add(c *candidate, expected int32) (*store.Version, error) {
	number, err := s.nextNumber(c.subject)
	if err != nil {
		return nil, err
	}
	if expected > 0 && expected != number {
		return nil, InvalidSchema.Errorf("The next version of %s is %d, and not %d.", c.subject, number, expected)
	}
	if c.anyMetadata && property(c.Metadata, versionProperty) != "" {
		current := fmt.Sprintf(`{"properties":{%q:%d}}`, versionProperty, number)
		c.Metadata = store.MergeMetadata(c.Metadata, store.Object(current))
	}
	if latest := s.State.Latest(c.subject, false); latest != nil {
		c.RuleSet = latest.RuleSet // Without the rules, clients would stop encrypting fields.
	}
	id, err := s.chooseID(c)
	if err != nil {
		return nil, err
	}
	// As in Confluent's registry, a schema that is registered again replaces its soft-deleted version.
	for old := range s.State.Uses(frame.Ref{ID: id}, c.subject.Name) {
		if old.Subject == c.subject && old.Deleted && s.referrerOf([]*store.Version{old}, true) == nil {
			s.write(s.State.RemoveVersions(old)...)
		}
	}
	return s.put(c, number, id), nil
}

// chooseID returns the ID of an equal schema, whose content the candidate then takes, or else a new ID.
func (s *Session) chooseID(c *candidate) (int32, error) {
	twin, err := s.twin(c)
	switch highest := s.State.HighestID(c.subject.Context); {
	case err != nil:
		return 0, err
	case twin != nil:
		c.Content = twin.Content
		return twin.ID, nil
	case highest == store.MaxNumber:
		return 0, NotPermitted.Errorf("The context has used its highest ID, %d.", highest)
	default:
		return highest + 1, nil
	}
}

func (s *Session) nextNumber(subject store.Subject) (int32, error) {
	switch latest := s.State.Latest(subject, true); {
	case latest == nil:
		return 1, nil
	case latest.Number == store.MaxNumber:
		return 0, NotPermitted.Errorf("Subject %s has used its highest version, %d.", subject, latest.Number)
	default:
		return latest.Number + 1, nil
	}
}

func (s *Session) put(c *candidate, number, id int32) *store.Version {
	v := &store.Version{Content: c.Content, Subject: c.subject, Number: number, ID: id, GUID: c.GUID()}
	s.write(s.State.PutVersion(v)...)
	return v
}

func property(metadata store.Object, name string) store.Property {
	m, _ := metadata.Metadata() // unreadable metadata has no properties
	return m.Properties[name]
}
