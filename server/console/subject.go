package console

import (
	"encoding/json"
	"fmt"
	"math"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/balsa-broker/balsa/service/schema/serde"
)

const (
	versionsPerPage = 20
	maxReferrers    = 50
)

// Subject is a subject with one page of its versions, the newest first.
type Subject struct {
	Partial
	Paging
	Subject       string        `json:"subject"`
	Compatibility string        `json:"compatibility"` // the effective level
	Mode          string        `json:"mode"`
	Versions      []VersionRow  `json:"versions"`
	Selected      SchemaVersion `json:"selected"`
	Previous      int           `json:"previous,omitempty"` // the version before the selected one
	Referrers     []VersionName `json:"referrers"`          // of the selected version; at most maxReferrers
	MoreReferrers bool          `json:"more_referrers,omitempty"`
	Command       string        `json:"command"` // the shell command that prints the schema
}

// SchemaVersion is a version with its schema. It keeps the JSON names of the registry.
type SchemaVersion struct {
	VersionRow
	GUID       string            `json:"guid"`
	Text       string            `json:"schema"`
	References []SchemaReference `json:"references,omitempty"`
	Metadata   json.RawMessage   `json:"metadata,omitempty"`
	RuleSet    json.RawMessage   `json:"ruleSet,omitempty"`
}

// SchemaReference is a version that a schema imports under a name. Its subject includes the context.
type SchemaReference struct {
	Name string `json:"name"`
	VersionName
}

// Content returns as much of the schema as a page shows.
func (s SchemaVersion) Content() Content {
	if json.Valid([]byte(s.Text)) {
		return jsonContent([]byte(s.Text), shownBytes)
	}
	head := strings.ToValidUTF8(s.Text[:min(len(s.Text), shownBytes)], "")
	return Content{Kind: "text", Size: len(s.Text), Cut: len(s.Text) > shownBytes, Text: head}
}

// Extras returns the metadata and the rule set by their headings, if the version has them.
func (s SchemaVersion) Extras() map[string]Content {
	extras := map[string]Content{}
	for heading, text := range map[string][]byte{"Metadata": s.Metadata, "Rule set": s.RuleSet} {
		if text != nil {
			extras[heading] = jsonContent(text, dumpedBytes)
		}
	}
	return extras
}

func readSubject(v *visit) (*Subject, error) {
	out := &Subject{Subject: v.query.Get("subject"), Referrers: []VersionName{}}
	numbers, err := v.versionNumbers(out.Subject)
	if err != nil {
		return nil, err
	}
	if out.Selected, err = v.selectedVersion("version", serde.Latest, numbers); err != nil {
		return nil, err
	}
	out.Previous = versionBefore(numbers, out.Selected.Version)
	out.Command = v.command("schema get", []string{fmt.Sprintf("%s:%d", out.Subject, out.Selected.Version)})

	slices.Reverse(numbers)
	if numbers, out.Paging, err = pageOf(v, numbers, versionsPerPage); err != nil {
		return nil, err
	}
	var names []VersionName
	for _, n := range numbers {
		names = append(names, VersionName{out.Subject, n})
	}
	if out.Versions, err = v.versionRows(names); err != nil {
		return nil, err
	}
	var settings struct{ CompatibilityLevel, Mode string }
	for _, route := range []string{"config", "mode"} {
		out.note(v.askRegistry(&settings, url.Values{"defaultToGlobal": {"true"}}, route, out.Selected.Subject))
	}
	out.Compatibility, out.Mode = settings.CompatibilityLevel, settings.Mode
	out.note(v.addReferrers(out))
	return out, nil
}

// versionNumbers returns the ascending numbers of a subject's versions, including the soft-deleted ones.
func (v *visit) versionNumbers(subject string) (numbers []int, err error) {
	err = v.askRegistry(&numbers, url.Values{"deleted": {"true"}}, "subjects", subject, "versions")
	return numbers, err
}

// versionBefore returns 0 for the first version.
func versionBefore(numbers []int, version int) int {
	if i, _ := slices.BinarySearch(numbers, version); i > 0 {
		return numbers[i-1]
	}
	return 0
}

// selectedVersion reads the version of the page's subject that a parameter names, or else the version `absent`.
func (v *visit) selectedVersion(parameter string, absent int, numbers []int) (s SchemaVersion, err error) {
	n, err := number(url.Values{"version": v.query[parameter]}, "version", int64(absent), 1, math.MaxInt32)
	if err != nil {
		return s, err
	}
	subject := v.query.Get("subject")
	err = v.readVersion(&s, VersionName{subject, int(n)})
	if serde.NotFound(err) && n == serde.Latest && len(numbers) > 0 { // All versions are soft-deleted.
		err = v.readVersion(&s, VersionName{subject, slices.Max(numbers)})
	}
	for i, r := range s.References {
		s.References[i].Subject = serde.Qualify(r.Subject, s.Subject)
	}
	return s, err
}

// addReferrers lists the versions that refer to the selected one. The registry names only their IDs, and the same ID
// can be another schema in another context, so each is checked.
func (v *visit) addReferrers(out *Subject) error {
	target := out.Selected.VersionName
	var ids []int
	err := v.askRegistry(&ids, nil, "subjects", target.Subject, "versions", strconv.Itoa(target.Version), "referencedby")
	if err != nil {
		return err
	}
	for i, id := range ids {
		room := maxReferrers - len(out.Referrers)
		if room == 0 || i == maxReferrers {
			out.MoreReferrers = true
			break
		}
		uses, err := v.usesOf(id, serde.ContextOf(target.Subject), room+1)
		var referrer SchemaVersion
		if len(uses) > 0 {
			err = v.readVersion(&referrer, uses[0])
		}
		if err != nil {
			return err
		}
		refers := slices.ContainsFunc(referrer.References, func(r SchemaReference) bool {
			return VersionName{serde.Qualify(r.Subject, referrer.Subject), r.Version} == target
		})
		if refers {
			out.Referrers = append(out.Referrers, uses[:min(len(uses), room)]...)
		}
		out.MoreReferrers = out.MoreReferrers || !refers || len(uses) > room
	}
	return nil
}
