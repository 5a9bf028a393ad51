package console

import (
	"cmp"
	"fmt"
	"math"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/google/uuid"

	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/service/schema/serde"
)

const (
	// subjectsPerPage is small, because each row needs a request.
	subjectsPerPage = 50
	// subjectBatch limits the names in one response of the registry.
	subjectBatch = 20_000
	// maxUses limits the versions that are listed for one schema ID.
	maxUses = 1000
)

var subjectParam = field{name: "subject", required: true}

func schemaViews() []*view {
	return []*view{
		{
			name: "subjects", section: "schemas", title: "Schemas", records: true, reader: reads(readSubjects),
			about: "The state of the schema registry, and its subjects with their latest versions.",
			params: []field{
				filterParam, {name: "id", help: "Instead, the versions with this schema ID or GUID."}, pageParam,
			},
		},
		{
			name: "subject", section: "schemas", title: "Subject", records: true, reader: reads(readSubject),
			about:  "A subject with its settings and versions, and the schema of one version.",
			params: []field{subjectParam, {name: "version", help: "The default is the latest."}, pageParam},
		},
		{
			name: "subject-diff", section: "schemas", title: "Differences", records: true,
			reader: reads(readSubjectDiff),
			about:  "The differences between two versions of a subject.",
			params: []field{
				subjectParam,
				{name: "from", help: "The default is the version before the other one."},
				{name: "to", help: "The default is the latest version."},
			},
		},
		{
			name: "topic-subjects", section: "topics", title: "Schemas", records: true, reader: reads(readTopicSubjects),
			about:  "The subjects of a topic, and whether brokers validate its records.",
			params: []field{topicParam, pageParam},
		},
	}
}

// Subjects is one page of the subjects in all contexts.
type Subjects struct {
	SubjectList
	Registry api.RegistryStatus `json:"registry"`
	URL      string             `json:"url"` // the value for a client's schema.registry.url
}

// SubjectList is one page of subjects, each with one version.
type SubjectList struct {
	Partial
	Paging
	Subjects []VersionRow `json:"subjects"`
	Command  string       `json:"command"` // a shell command that registers a schema
}

// VersionName identifies a version of a subject.
type VersionName struct {
	Subject string `json:"subject"`
	Version int    `json:"version"`
}

// VersionRow summarizes a version. It keeps the JSON names of the registry.
type VersionRow struct {
	VersionName
	ID      int    `json:"id"`
	Type    string `json:"schemaType"`
	Millis  int64  `json:"ts"` // the time of the last change
	Deleted bool   `json:"deleted"`
}

// Changed returns when the version was registered or deleted.
func (r VersionRow) Changed() string { return timeOf(r.Millis).Format(time.DateTime) }

var typeNames = map[string]string{"AVRO": "Avro", "PROTOBUF": "Protobuf", "JSON": "JSON Schema"}

func typeName(schemaType string) string { return cmp.Or(typeNames[schemaType], schemaType) }

func readSubjects(v *visit) (*Subjects, error) {
	out := &Subjects{URL: v.origin() + api.RegistryPath}
	if v.r.TLS == nil {
		out.URL = "http://" + out.URL
	}
	status, err := v.adm.API().RegistryStatus(v.ctx)
	if err != nil {
		return nil, err
	}
	out.Registry, out.Command = *status, v.registerCommand("TOPIC")
	if id := strings.TrimSpace(v.query.Get("id")); id != "" {
		return out, v.listUses(&out.SubjectList, id)
	}
	return out, v.listSubjects(&out.SubjectList, "", v.matchesFilter)
}

func (v *visit) registerCommand(topic string) string {
	return v.command("schema register", []string{topic + "-value", "schema.avsc"})
}

// listSubjects reads the names with a prefix in batches, and keeps only those of the requested page.
func (v *visit) listSubjects(out *SubjectList, prefix string, matches func(subject string) bool) error {
	wanted, err := number(v.query, "page", 1, 1, math.MaxInt32)
	if err != nil {
		return err
	}
	if err := v.takePlace(); err != nil {
		return err
	}
	var page []VersionName
	out.Paging = Paging{Page: 1, Pages: 1}
	query := url.Values{"subjectPrefix": {":*:" + prefix}, "limit": {strconv.Itoa(subjectBatch)}}
	for offset, more := 0, true; more; offset += subjectBatch {
		var names []string
		query.Set("offset", strconv.Itoa(offset))
		if err := v.askRegistry(&names, query, "subjects"); err != nil {
			return err
		}
		more = len(names) == subjectBatch
		for _, name := range names {
			if !matches(name) {
				continue
			}
			out.Pages = out.Total/subjectsPerPage + 1
			out.Total++
			if out.Pages > int(wanted) {
				continue
			}
			if out.Pages > out.Page {
				out.Page, page = out.Pages, page[:0]
			}
			page = append(page, VersionName{name, serde.Latest})
		}
	}
	out.Subjects, err = v.versionRows(page)
	return err
}

// listUses lists the versions with an ID of the default context, or with a GUID.
func (v *visit) listUses(out *SubjectList, id string) (err error) {
	type scopedID struct {
		Context string
		ID      int
	}
	var ids []scopedID
	if n, wrong := strconv.ParseUint(id, 10, 31); wrong == nil {
		ids = []scopedID{{".", int(n)}}
	} else if uuid.Validate(id) != nil {
		return operations.Invalid("a schema ID is a number or a GUID, not %q", id)
	} else if err := v.askRegistry(&ids, nil, "schemas", "guids", id, "ids"); err != nil && !serde.NotFound(err) {
		return err
	}
	var all []VersionName
	for _, scoped := range ids {
		uses, err := v.usesOf(scoped.ID, ":"+scoped.Context+":", maxUses-len(all))
		if err != nil {
			return err
		}
		all = append(all, uses...)
		if len(all) >= maxUses {
			out.note(fmt.Errorf("only the first %d versions with this schema are listed", maxUses))
			break
		}
	}
	all = slices.DeleteFunc(all, func(n VersionName) bool { return !v.matchesFilter(n.Subject) })
	if all, out.Paging, err = pageOf(v, all, subjectsPerPage); err != nil {
		return err
	}
	out.Subjects, err = v.versionRows(all)
	return err
}

// usesOf returns up to limit versions that have an ID in a context, such as ":.eu:".
func (v *visit) usesOf(id int, context string, limit int) (uses []VersionName, err error) {
	query := url.Values{"subject": {context}, "deleted": {"true"}, "limit": {strconv.Itoa(limit)}}
	err = v.askRegistry(&uses, query, "schemas", "ids", strconv.Itoa(id), "versions")
	if serde.NotFound(err) {
		return nil, nil
	}
	return uses, err
}

// versionRows describes versions, and omits those that were removed after they had been listed.
func (v *visit) versionRows(names []VersionName) ([]VersionRow, error) {
	rows := []VersionRow{}
	for _, name := range names {
		var row VersionRow
		if err := v.readVersion(&row, name); err == nil {
			rows = append(rows, row)
		} else if !serde.NotFound(err) {
			return nil, err
		}
	}
	return rows, nil
}

// readVersion also finds a soft-deleted version by its number, because records may still use it.
func (v *visit) readVersion(out any, name VersionName) error {
	query := url.Values{"deleted": {strconv.FormatBool(name.Version != serde.Latest)}}
	return v.askRegistry(out, query, "subjects", name.Subject, "versions", strconv.Itoa(name.Version))
}
