package console

import (
	"cmp"
	"encoding/json"
	"fmt"
	"strings"

	"github.com/aymanbagabas/go-udiff/lcs"

	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/service/schema/serde"
)

const (
	// maxIndentedBytes limits a text that is compared. Indentation can multiply the size of a nested schema.
	maxIndentedBytes = 8 << 20
	maxDiffLines     = 2000
	maxDiffBytes     = 512 << 10
	diffContext      = 5 // unchanged lines on each side of a change
)

// SubjectDiff has the differences between two versions: their indented schemas, references, metadata and rule sets.
type SubjectDiff struct {
	Subject string     `json:"subject"`
	From    VersionRow `json:"from"`
	To      VersionRow `json:"to"`
	Added   int        `json:"added"` // lines, including those that were cut
	Removed int        `json:"removed"`
	Lines   []DiffLine `json:"lines"`
	Cut     bool       `json:"cut,omitempty"`
	Command string     `json:"command"` // a similar command for bash

	bytes int // in Lines
}

// DiffLine is a line of either version, or stands for unchanged lines that are omitted.
type DiffLine struct {
	Kind string `json:"kind"`           // same, added, removed or omitted
	From int    `json:"from,omitempty"` // the line number in each version, from 1
	To   int    `json:"to,omitempty"`
	Text string `json:"text"`
}

func readSubjectDiff(v *visit) (*SubjectDiff, error) {
	out := &SubjectDiff{Subject: v.query.Get("subject"), Lines: []DiffLine{}}
	numbers, err := v.versionNumbers(out.Subject)
	if err != nil {
		return nil, err
	}
	to, err := v.selectedVersion("to", serde.Latest, numbers)
	if err != nil {
		return nil, err
	}
	from, err := v.selectedVersion("from", cmp.Or(versionBefore(numbers, to.Version), to.Version), numbers)
	if err != nil {
		return nil, err
	}
	out.From, out.To = from.VersionRow, to.VersionRow
	get := func(n int) string { return v.command("schema get", []string{fmt.Sprintf("%s:%d", out.Subject, n)}) }
	out.Command = fmt.Sprintf("diff -u <(%s) <(%s)", get(from.Version), get(to.Version))
	return out, v.convert(func() error {
		before, after := from.comparedText(), to.comparedText()
		if max(len(before), len(after)) >= maxIndentedBytes {
			return operations.Invalid(
				"a version has more than %d MiB when it is indented, so compare them in a shell: %s",
				maxIndentedBytes>>20, out.Command)
		}
		out.compare(strings.Split(before, "\n"), strings.Split(after, "\n"))
		return nil
	})
}

// comparedText returns everything that distinguishes a version. It is incomplete if it reaches maxIndentedBytes.
func (s SchemaVersion) comparedText() string {
	indent := func(text string) string {
		if !json.Valid([]byte(text)) {
			return strings.TrimRight(text, "\n")
		}
		return indentJSON(text, maxIndentedBytes, func(_, token string) string { return token })
	}
	parts := []string{indent(s.Text)}
	for _, r := range s.References {
		parts = append(parts, fmt.Sprintf("Reference %q: %s, version %d", r.Name, r.Subject, r.Version))
	}
	if s.Metadata != nil {
		parts = append(parts, "Metadata: "+indent(string(s.Metadata)))
	}
	if s.RuleSet != nil {
		parts = append(parts, "Rule set: "+indent(string(s.RuleSet)))
	}
	return strings.Join(parts, "\n")
}

// compare lists the changed lines with their context. The library limits the depth of its search, so the cost is
// linear. Beyond about 100 changed lines, the result is correct but may not be the shortest.
func (d *SubjectDiff) compare(before, after []string) {
	changes := lcs.DiffLines(before, after)
	from, to := 0, 0 // the lines that have been passed
	unchanged := func(end, head, tail int) {
		for start := from; from < end; {
			n := 1
			if from == start+head && end-tail-from > 1 {
				n = end - tail - from
				d.add(DiffLine{Kind: "omitted", Text: pluralText(n, "unchanged line")})
			} else {
				d.add(DiffLine{"same", from + 1, to + 1, before[from]})
			}
			from, to = from+n, to+n
		}
	}
	for i, c := range changes {
		unchanged(c.Start, min(i, 1)*diffContext, diffContext)
		for ; from < c.End; from++ {
			d.Removed++
			d.add(DiffLine{"removed", from + 1, 0, before[from]})
		}
		for ; to < c.ReplEnd; to++ {
			d.Added++
			d.add(DiffLine{"added", 0, to + 1, after[to]})
		}
	}
	if len(changes) > 0 {
		unchanged(len(before), diffContext, 0)
	}
}

func (d *SubjectDiff) add(line DiffLine) {
	if d.Cut || len(d.Lines) == maxDiffLines {
		d.Cut = true
		return
	}
	if room := maxDiffBytes - d.bytes; len(line.Text) > room {
		line.Text, d.Cut = strings.ToValidUTF8(line.Text[:room], ""), true
	}
	line.Text = strings.Clone(line.Text) // A slow reader of the page must not retain the whole text.
	d.bytes += len(line.Text)
	d.Lines = append(d.Lines, line)
}
