package console

import (
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/sr"

	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/internal/humanize"
	"github.com/balsa-broker/balsa/service/schema/registry"
	"github.com/balsa-broker/balsa/service/schema/serde"
)

func schemaActions() []*action {
	return []*action{{
		name: "register-schema", section: "schemas", list: "subjects", title: "Register a schema", verb: "Register",
		prepare: registerSchema,
		fields: []field{
			{
				name: "subject", label: "Subject", required: true, kind: fixed,
				help: "TOPIC-value for the values of a topic, and TOPIC-key for its keys.",
			},
			{name: "type", label: "Type", choices: []string{"avro", "protobuf", "json"}},
			{name: "schema", label: "Schema", required: true, kind: area},
			{
				name: "references", label: "References", kind: area,
				help: "The schemas that this one uses: one IMPORT=SUBJECT or IMPORT=SUBJECT:VERSION in each line.",
			},
		},
	}}
}

// schemaOf returns the schema that a form describes, and the flags that describe it to a command.
func schemaOf(in url.Values) (s sr.Schema, flags []string, err error) {
	s.Schema, flags = in.Get("schema"), flagsOf(in, "type")
	if err := s.Type.UnmarshalText([]byte(strings.ToUpper(in.Get("type")))); err != nil {
		return s, nil, operations.Invalid("%v", err)
	}
	references, err := trimmedPairsOf(in, "references")
	for _, pair := range references {
		subject, version, _ := serde.SplitVersion(pair[1])
		if subject == "" {
			return s, nil, operations.Invalid("the reference %s names no subject", humanize.Name(pair[0]))
		}
		s.References = append(s.References, sr.SchemaReference{Name: pair[0], Subject: subject, Version: version})
		flags = append(flags, "--reference", pair[0]+"="+pair[1])
	}
	return s, flags, err
}

func registerSchema(v *visit, in url.Values) (*Change, error) {
	subject := in.Get("subject")
	if err := v.require("register-schema", registry.RightToRegister(subject)); err != nil {
		return nil, err
	}
	s, flags, err := schemaOf(in)
	if err != nil {
		return nil, err
	}
	post := func(out any, segments ...string) error {
		return v.registry().Do(sr.WithParams(v.ctx, sr.Verbose), http.MethodPost, registryPath(segments), s, out)
	}

	// The registry accepts a schema that the subject already has, even if later versions are incompatible with it.
	var existing VersionRow
	if err := post(&existing, "subjects", subject); err != nil && !serde.NotFound(err) {
		return nil, err
	}
	c := &Change{
		Says: fmt.Sprintf("The subject %s already has this schema as version %d, so nothing changes.",
			humanize.Name(subject), existing.Version),
		Command: piped(s.Schema, v.command("schema register", []string{subject}, flags...)),
		back:    link("subject", "subject", subject),
	}
	if existing.Version == 0 {
		var verdict sr.CheckCompatibilityResult
		if err := post(&verdict, "compatibility", "subjects", subject, "versions"); err != nil {
			return nil, err
		}
		if !verdict.Is {
			return nil, fmt.Errorf("the schema is not compatible with %s. %s", humanize.Name(subject),
				strings.Join(verdict.Messages[:min(len(verdict.Messages), maxProblems)], " "))
		}
		c.Says = fmt.Sprintf("Register this schema (%s) as the next version of the subject %s.",
			typeName(s.Type.String()), humanize.Name(subject))
	}

	err = v.convert(func() error {
		for _, warning := range serde.Unchecked(s) {
			c.Warnings = append(c.Warnings, sentence("when Balsa encodes a value, "+warning))
		}
		return nil
	})
	c.do = func() (string, error) {
		var added VersionRow
		if err := post(&added, "subjects", subject, "versions"); err != nil {
			return "", err
		}
		return "The schema is registered with the ID " + strconv.Itoa(added.ID) + ".", nil
	}
	return c, err
}
