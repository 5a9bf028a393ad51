package registry

import (
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"slices"
	"strings"

	"github.com/balsa-broker/balsa/service/schema/format"
	"github.com/balsa-broker/balsa/service/schema/frame"
	"github.com/balsa-broker/balsa/service/schema/parser"
	"github.com/balsa-broker/balsa/service/schema/store"
)

const (
	// maxInputBytes exceeds the limit of the stored text, because files have comments and indentation.
	maxInputBytes    = 2 * format.MaxTextBytes
	maxMetadataBytes = 64 << 10
	maxNameBytes     = 1024 // of a subject or a reference
)

// Submission is a schema that a client wants to register, look up or test.
type Submission struct {
	store.Content
	// ID and Version are positive in an import. A Version alone must be the subject's next one.
	ID      int32 `json:"id"`
	Version int32 `json:"version"`
	// These are only recognized, so that they can be refused.
	SchemaTagsToAdd, SchemaTagsToRemove []struct{}
	// Normalize is a parameter of the URL.
	Normalize bool `json:"-"`
}

// candidate is a submission on its way to becoming a version.
type candidate struct {
	store.Content
	subject   store.Subject
	config    store.Config // in effect for the subject
	normalize bool
	// anyMetadata is set if the client sent no metadata. Serializers do not know the metadata of their schemas.
	anyMetadata bool

	// These are set by canonicalize.
	parsed format.Schema
	digest [sha256.Size]byte
	flaw   error // why the schema may be imported and looked up, but not registered
}

// prepare checks a submission as far as that is possible without parsing it, and pins its references.
func (s *Session) prepare(subject store.Subject, in Submission) (*candidate, error) {
	switch {
	case strings.TrimSpace(in.Text) == "":
		return nil, InvalidSchema.Errorf("The request has no schema.")
	case len(in.SchemaTagsToAdd)+len(in.SchemaTagsToRemove) > 0:
		return nil, InvalidSchema.Errorf("Balsa does not edit tags. Put them into the schema or its metadata.")
	case len(in.Text) > maxInputBytes:
		return nil, errTextTooLarge
	case len(in.References) > format.MaxImports:
		return nil, InvalidSchema.Errorf("The schema has more than %d references.", format.MaxImports)
	}
	if err := checkMetadata(in.Metadata, InvalidSchema); err != nil {
		return nil, err
	}
	c := &candidate{Content: in.Content, subject: subject, config: s.effectiveConfig(subject)}
	c.Type = cmp.Or(format.Type(strings.ToUpper(string(c.Type))), format.Avro)
	c.normalize = in.Normalize || (c.config.Normalize != nil && *c.config.Normalize)
	c.anyMetadata = in.Metadata == ""
	if latest := s.State.Latest(subject, false); latest != nil && c.anyMetadata {
		c.Metadata = latest.Metadata
	}
	c.Metadata = store.MergeMetadata(c.config.DefaultMetadata, c.Metadata, c.config.OverrideMetadata)
	if !hasRules(c.RuleSet) {
		c.RuleSet = ""
	}
	return c, s.pinReferences(c)
}

var errTextTooLarge = TooLarge.Errorf("The schema is larger than the limit of %d MiB.", format.MaxTextBytes>>20)

func checkMetadata(o store.Object, invalid Code) error {
	if len(o) > maxMetadataBytes {
		return TooLarge.Errorf("The metadata is larger than the limit of %d KiB.", maxMetadataBytes>>10)
	}
	if _, err := o.Metadata(); err != nil {
		return invalid.Errorf("The metadata must be an object with tags, properties and sensitive: %v", err)
	}
	return nil
}

// hasRules reports whether a rule set is not empty. Some clients send one with empty lists.
func hasRules(ruleSet store.Object) bool {
	var set struct{ MigrationRules, DomainRules, EncodingRules []struct{} }
	return ruleSet != "" && (json.Unmarshal([]byte(ruleSet), &set) != nil ||
		len(set.MigrationRules)+len(set.DomainRules)+len(set.EncodingRules) > 0)
}

var errRules = InvalidRuleSet.Errorf(
	"Balsa serves the rule sets that another registry has stored, but accepts no new ones.")

func (s *Session) pinReferences(c *candidate) error {
	c.References = slices.Clone(c.References)
	for i := range c.References {
		r := &c.References[i]
		if r.Name == "" || r.Subject == "" || max(len(r.Name), len(r.Subject)) > maxNameBytes {
			return InvalidSchema.Errorf("A reference needs a name and a subject of up to %d bytes.", maxNameBytes)
		}
		target := store.ParseSubject(r.Subject, c.subject.Context)
		v, err := s.Version(target, r.Version, r.Version != Latest)
		if err != nil {
			invalid := InvalidSchema.Errorf("Invalid reference %q: %v", r.Name, err)
			return cmp.Or(s.Require(s.on(opRead, target)), invalid)
		}
		r.Version = v.Number
	}
	return nil
}

// canonicalize parses a candidate, and replaces its text with the one to store. A second call does nothing.
func (s *Session) canonicalize(c *candidate) (err error) {
	if c.parsed != nil {
		return nil
	}
	c.parsed, err = s.parse(&c.Content, c.subject.Context, false)
	if isAnswer(err) {
		c.flaw = err
		c.parsed, err = s.parse(&c.Content, c.subject.Context, true)
	}
	if err != nil {
		return err
	}
	if c.normalize {
		c.Text = c.parsed.Normalized()
		slices.SortStableFunc(c.References, func(a, b parser.Reference) int { return strings.Compare(a.Name, b.Name) })
		c.References = slices.Compact(c.References)
	} else {
		c.Text = c.parsed.Text()
	}
	c.digest = digest(c.Text)
	return nil
}

// sameMetadata reports whether a version has the metadata of a candidate.
func (c *candidate) sameMetadata(v *store.Version) bool {
	return c.Metadata == v.Metadata || store.MergeMetadata(c.Metadata) == store.MergeMetadata(v.Metadata)
}

// sameSchema compares a candidate with a version, except for metadata and rules. Until the candidate is parsed, only
// equal texts match.
func (s *Session) sameSchema(c *candidate, v *store.Version) (bool, error) {
	switch {
	case c.Type != v.Type || !slices.Equal(c.References, v.References):
		return false, nil
	case c.Text == v.Text || c.parsed == nil:
		return c.Text == v.Text, nil
	}
	summary, err := s.summary(v)
	return err == nil && summary.Digest == c.digest, err
}

// sameOrInlined is like sameSchema for a parsed candidate, which may also have the version's references inlined.
// Java's generated classes send their schemas in that form.
func (s *Session) sameOrInlined(c *candidate, v *store.Version) (bool, error) {
	if c.Type != format.Avro || len(c.References) > 0 || len(v.References) == 0 {
		return s.sameSchema(c, v)
	}
	summary, err := s.summary(v)
	return err == nil && summary.Inlined == c.digest, err
}

// sameRules reports whether a version has the rules that the client sent, if it sent any. Clients add and omit empty
// members, so this compares the rules' known fields.
func (c *candidate) sameRules(v *store.Version) bool {
	if c.RuleSet == "" {
		return true
	}
	type rule struct {
		Name, Kind, Mode, Type, Expr, OnSuccess, OnFailure string
		Tags                                               []string          `json:",omitempty"`
		Params                                             map[string]string `json:",omitempty"`
		Disabled                                           bool
	}
	var sent, stored struct {
		MigrationRules, DomainRules, EncodingRules []rule `json:",omitempty"`
	}
	return len(c.RuleSet) <= maxMetadataBytes && len(v.RuleSet) <= maxMetadataBytes &&
		json.Unmarshal([]byte(c.RuleSet), &sent) == nil && json.Unmarshal([]byte(v.RuleSet), &stored) == nil &&
		slices.Equal(store.Encode(sent), store.Encode(stored))
}

// find returns the version of the candidate's subject that equals the candidate, or nil. Without a match, the candidate
// is canonical afterwards.
func (s *Session) find(c *candidate, deleted bool) (*store.Version, error) {
	// Most requests repeat a stored text. These need no parsing, and work even if Balsa cannot parse the text.
	if v := s.findText(c); v != nil && !c.normalize {
		return v, nil
	}
	if err := s.canonicalize(c); err != nil {
		return nil, err
	}
	if v := s.findText(c); v != nil {
		return v, nil
	}
	v, err := s.findBy(c, deleted, func(v *store.Version) (bool, error) { return s.sameOrInlined(c, v) })
	if v != nil || err != nil || c.Type == format.Protobuf {
		return v, err
	}
	return s.findReordered(c, deleted)
}

// findReordered finds an Avro schema whose attributes have another order, or a JSON schema that is stored with sorted
// keys. Karapace sorts the keys of both, while producers keep sending their own order.
func (s *Session) findReordered(c *candidate, deleted bool) (*store.Version, error) {
	sorted := digest(c.parsed.Normalized())
	return s.findBy(c, deleted, func(v *store.Version) (bool, error) {
		if c.Type != v.Type || !slices.Equal(c.References, v.References) {
			return false, nil
		}
		summary, err := s.summary(v)
		return err == nil && (summary.Sorted == sorted || summary.Digest == sorted), err
	})
}

// findBy returns the latest matching version with the candidate's metadata and rules. It prefers one that is live.
func (s *Session) findBy(c *candidate, deleted bool, match func(*store.Version) (bool, error)) (*store.Version, error) {
	var found *store.Version
	for v := range s.State.Versions(c.subject, deleted) {
		same, err := match(v)
		if err != nil {
			return nil, err
		}
		if same && (c.anyMetadata || c.sameMetadata(v)) && c.sameRules(v) {
			if !v.Deleted {
				return v, nil
			}
			found = cmp.Or(found, v)
		}
	}
	return found, nil
}

// findText is the part of find that an index answers.
func (s *Session) findText(c *candidate) *store.Version {
	for v := range s.State.Uses(frame.Ref{GUID: c.GUID()}, c.subject.Name) {
		if v.Subject == c.subject && !v.Deleted && v.Type == c.Type && v.Text == c.Text &&
			slices.Equal(v.References, c.References) && c.sameMetadata(v) {
			return v
		}
	}
	return nil
}
