package registry

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/balsa-broker/balsa/service/schema/format"
	"github.com/balsa-broker/balsa/service/schema/store"
)

// scopes lists where the settings of a subject or a context come from, the closest first.
func scopes(subject store.Subject) [3]store.Subject {
	return [...]store.Subject{subject, {Context: subject.Context}, {Context: store.Global}}
}

// inherit fills the unset fields of c, except the alias, from a configuration that may be nil.
func inherit(c store.Config, from *store.Config) store.Config {
	if from != nil {
		c.Normalize = cmp.Or(c.Normalize, from.Normalize)
		c.Level = cmp.Or(c.Level, from.Level)
		c.Policy = cmp.Or(c.Policy, from.Policy)
		c.Group = cmp.Or(c.Group, from.Group)
		c.DefaultMetadata = cmp.Or(c.DefaultMetadata, from.DefaultMetadata)
		c.OverrideMetadata = cmp.Or(c.OverrideMetadata, from.OverrideMetadata)
		c.DefaultRuleSet = cmp.Or(c.DefaultRuleSet, from.DefaultRuleSet)
		c.OverrideRuleSet = cmp.Or(c.OverrideRuleSet, from.OverrideRuleSet)
	}
	return c
}

func (s *Session) effectiveConfig(subject store.Subject) store.Config {
	c := store.Config{Alias: s.alias(subject)}
	for _, scope := range scopes(subject) {
		c = inherit(c, s.State.Config(scope))
	}
	c.Level = cmp.Or(c.Level, defaultLevel)
	return c
}

func (s *Session) alias(subject store.Subject) string {
	if c := s.State.Config(subject); c != nil && subject.Name != "" {
		return c.Alias
	}
	return ""
}

// Unalias returns the subject for which a name stands, unless the client may see neither of the two.
func (s *Session) Unalias(subject store.Subject) store.Subject {
	if alias := s.alias(subject); alias != "" {
		if target := store.ParseSubject(alias, subject.Context); s.sees(subject) || s.sees(target) {
			return target
		}
	}
	return subject
}

// Config returns the configuration of a subject or a context. With inherited, it includes the inherited fields.
func (s *Session) Config(scope store.Subject, inherited bool) (store.Config, error) {
	if err := s.requireReader(scope); err != nil {
		return store.Config{}, err
	}
	return s.config(scope, inherited)
}

func (s *Session) config(scope store.Subject, inherited bool) (store.Config, error) {
	if inherited || scope == (store.Subject{}) {
		return s.effectiveConfig(scope), nil
	}
	if c := s.State.Config(scope); c != nil {
		return *c, nil
	}
	return store.Config{}, ConfigNotFound.Errorf(
		"Subject '%s' does not have subject-level compatibility configured", scope)
}

// ConfigNames repeats the fields of an update that the empty string clears. They are nil if the update omits them.
type ConfigNames struct{ Alias, CompatibilityGroup *string }

// SetConfig changes the fields that are set in update, and returns the stored configuration.
func (s *Session) SetConfig(scope store.Subject, update store.Config, names ConfigNames) (store.Config, error) {
	if err := cmp.Or(s.requireOwner(scope), s.checkWritable(scope), checkName(scope), s.checkRoom()); err != nil {
		return update, err
	}
	if update == (store.Config{}) && names == (ConfigNames{}) {
		return update, InvalidConfig.Errorf(`The request has no setting. An example is {"compatibility":"FULL"}.`)
	}
	update.Level = strings.ToUpper(update.Level)
	update.Policy = format.Policy(strings.ToUpper(string(update.Policy)))
	if err := checkConfig(update); err != nil {
		return update, err
	}
	if update.Alias != "" {
		// An alias redirects the requests of other users, who may have more permissions.
		if err := s.requireOwner(store.ParseSubject(update.Alias, scope.Context)); err != nil {
			return update, err
		}
	}
	update.DefaultRuleSet, update.OverrideRuleSet = "", ""
	merged := inherit(update, s.State.Config(scope))
	merged.Alias = *cmp.Or(names.Alias, new(s.alias(scope)))
	merged.Group = *cmp.Or(names.CompatibilityGroup, &merged.Group)
	s.write(s.State.PutConfig(scope, &merged)...)
	return merged, nil
}

func checkConfig(c store.Config) error {
	switch _, known := levels[c.Level]; {
	case !known && c.Level != "":
		return InvalidConfig.Errorf("Invalid compatibility level. Valid values are %s.",
			strings.Join(slices.Sorted(maps.Keys(levels)), ", "))
	case c.Policy != "" && c.Policy != format.Strict && c.Policy != format.Lenient:
		return InvalidConfig.Errorf("Invalid compatibility policy. Valid values are STRICT and LENIENT.")
	case max(len(c.Alias), len(c.Group)) > maxNameBytes:
		return InvalidConfig.Errorf("An alias and a compatibility group have at most %d bytes.", maxNameBytes)
	case hasRules(c.DefaultRuleSet), hasRules(c.OverrideRuleSet):
		return errRules
	}
	return cmp.Or(checkMetadata(c.DefaultMetadata, InvalidConfig), checkMetadata(c.OverrideMetadata, InvalidConfig))
}

// DeleteConfig removes the configuration of a subject or a context, and returns it.
func (s *Session) DeleteConfig(scope store.Subject) (store.Config, error) {
	if err := cmp.Or(s.requireOwner(scope), s.checkWritable(scope)); err != nil {
		return store.Config{}, err
	}
	old, err := s.config(scope, false)
	if err != nil {
		return old, SubjectNotFound.Errorf("%v", err)
	}
	s.write(s.State.PutConfig(scope, nil)...)
	return old, nil
}
