package registry

import (
	"fmt"
	"strings"

	"github.com/balsa-broker/balsa/service/schema/store"
)

// maxReasons limits the reasons that are reported for each direction.
const maxReasons = 10

// level is what a compatibility level demands of a new schema.
type level struct {
	backward   bool // it reads the data of earlier versions
	forward    bool // earlier versions read its data
	transitive bool // of all earlier versions, and not only the latest
}

const defaultLevel = "BACKWARD"

var levels = map[string]level{
	"NONE":                {},
	"BACKWARD":            {backward: true},
	"BACKWARD_TRANSITIVE": {backward: true, transitive: true},
	"FORWARD":             {forward: true},
	"FORWARD_TRANSITIVE":  {forward: true, transitive: true},
	"FULL":                {backward: true, forward: true},
	"FULL_TRANSITIVE":     {backward: true, forward: true, transitive: true},
}

// Test lists the reasons why a schema is incompatible with a version of a subject. With the number 0, it compares with
// the versions that a registration would.
func (s *Session) Test(subject store.Subject, number int32, in Submission) (reasons []string, err error) {
	if err := s.Require(s.on(opRead, subject)); err != nil {
		return nil, err
	}
	c, err := s.prepare(subject, in)
	if err != nil {
		return nil, err
	}
	var earlier []*store.Version
	if number == 0 {
		earlier = s.predecessors(c)
	} else if v, err := s.version(subject, number, false); err == nil {
		earlier = append(earlier, v)
	} else if number != Latest {
		return nil, VersionNotFound.Errorf("%v", err)
	}
	if err := s.canonicalize(c); err != nil {
		return nil, err
	}
	if err := s.checkValid(c); err != nil {
		return nil, err
	}
	return s.compare(c, earlier)
}

// predecessors returns the versions with which a new version must be compatible, the latest first.
func (s *Session) predecessors(c *candidate) (list []*store.Version) {
	group := property(c.Metadata, c.config.Group)
	for v := range s.State.Versions(c.subject, false) {
		if c.config.Group != "" && property(v.Metadata, c.config.Group) != group {
			continue
		}
		list = append(list, v)
		if !levels[c.config.Level].transitive {
			break
		}
	}
	return list
}

// compare returns the reasons for the first of the versions with which a candidate is incompatible.
func (s *Session) compare(c *candidate, versions []*store.Version) ([]string, error) {
	l, known := levels[c.config.Level]
	if !known {
		return nil, InvalidConfig.Errorf("The stored compatibility level %q is unknown.", c.config.Level)
	}
	if l == (level{}) {
		return nil, nil
	}
	for _, v := range versions {
		if reasons, err := s.compareWith(c, v, l); len(reasons) > 0 || err != nil {
			return reasons, err
		}
	}
	return nil, nil
}

func (s *Session) compareWith(c *candidate, v *store.Version, l level) (reasons []string, err error) {
	if v.Type != c.Type {
		return []string{fmt.Sprintf("Version %d has the type %s, and not %s.", v.Number, v.Type, c.Type)}, nil
	}
	old, err := s.parse(&v.Content, v.Subject.Context, true)
	if isAnswer(err) {
		return []string{fmt.Sprintf("Version %d cannot be compared. %v", v.Number, err)}, nil
	}
	if err != nil {
		return nil, err
	}
	report := func(heading string, found []string) {
		if len(found) > 0 {
			reasons = append(reasons, fmt.Sprintf(heading, v.Number))
		}
		for _, reason := range found[:min(len(found), maxReasons)] {
			reasons = append(reasons, fmt.Sprintf("%.1000s.", strings.TrimSuffix(reason, ".")))
		}
	}
	if l.backward {
		report("The new schema (the reader) cannot read the data of version %d (the writer).",
			c.parsed.CanRead(old, c.config.Policy))
	}
	if l.forward {
		report("Version %d (the reader) cannot read the data of the new schema (the writer).",
			old.CanRead(c.parsed, c.config.Policy))
	}
	return reasons, nil
}
