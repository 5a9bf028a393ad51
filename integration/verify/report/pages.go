package report

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// These are headings in benchmarks.md. Write replaces the first table under each of them.
const (
	KafkaTable    = "Compared with Apache Kafka"
	RabbitMQTable = "Compared with RabbitMQ"
	SizingTable   = "Sizing"
	setupTable    = "Hardware and versions"
)

// Section describes a part of `make verify`, and where its figures appear.
type Section struct {
	Name, Title string
	// Table names the table in benchmarks.md that shows the section as a column, with Title as the column's heading. If
	// Table is empty, the section's figures are rows in checks.md.
	Table string
}

const notMeasured = "not measured"

// Write stores the results in the docs directory, replaces the tables of benchmarks.md, and rewrites checks.md.
func (r *Results) Write(docs string, sections []Section) error {
	stored, err := json.MarshalIndent(r, "", " ")
	if err != nil {
		return err
	}
	// Store the results first, so that they are not lost if a page cannot be updated.
	if err := os.WriteFile(filepath.Join(docs, resultsFile), append(stored, '\n'), 0o644); err != nil {
		return err
	}
	path := filepath.Join(docs, "benchmarks.md")
	page, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	tables := map[string]string{setupTable: r.setup(sections)}
	for _, heading := range []string{KafkaTable, RabbitMQTable, SizingTable} {
		tables[heading] = r.columns(slices.DeleteFunc(slices.Clone(sections), func(s Section) bool { return s.Table != heading }))
	}
	for heading, table := range tables {
		// Match the heading, any lines that are neither headings nor table rows, and then the table.
		at := regexp.MustCompile(`(?m)^#+ ` + heading + `\n(?:\n|[^#|\n].*\n)*((?:\|.*\n)+)`).FindSubmatchIndex(page)
		if at == nil {
			return fmt.Errorf("%s has no table under the heading %q", path, heading)
		}
		page = slices.Concat(page[:at[2]], []byte(table), page[at[3]:])
	}
	return errors.Join(os.WriteFile(path, page, 0o644),
		os.WriteFile(filepath.Join(docs, "benchmarks", "checks.md"), []byte(r.checks(sections)), 0o644))
}

func row(cells ...string) string { return "| " + strings.Join(cells, " | ") + " |\n" }

func header(cells ...string) string {
	return row(cells...) + strings.Repeat("|---", len(cells)) + "|\n"
}

// columns returns a table with a column for each section and a row for each figure that any of them has.
func (r *Results) columns(sections []Section) string {
	titles := []string{"Measurement"}
	var names []string
	results := make([]*Result, len(sections))
	for i, s := range sections {
		titles = append(titles, s.Title)
		results[i] = cmp.Or(r.Sections[s.Name], &Result{})
		for _, f := range results[i].Figures {
			if !slices.Contains(names, f.Name) {
				names = append(names, f.Name)
			}
		}
	}
	if len(names) == 0 {
		names = []string{"All"}
	}
	var b strings.Builder
	b.WriteString(header(titles...))
	for _, name := range names {
		cells := []string{name}
		for _, result := range results {
			cell := cmp.Or(string(result.Problem), notMeasured)
			if i := slices.IndexFunc(result.Figures, func(f Figure) bool { return f.Name == name }); i >= 0 {
				cell = Quantity(result.Figures[i].Value, result.Figures[i].Unit)
			}
			cells = append(cells, cell)
		}
		b.WriteString(row(cells...))
	}
	return b.String()
}

func (r *Results) setup(sections []Section) string {
	software := []string{r.Software}
	for _, s := range sections {
		if result := r.Sections[s.Name]; result != nil && result.Version != "" && !slices.Contains(software, result.Version) {
			software = append(software, result.Version)
		}
	}
	run := fmt.Sprintf("commit %s, measured on %s", r.Commit, r.Date)
	if r.Short {
		run += "; **a shortened trial run, whose figures are not comparable**"
	}
	return header("Item", "Value") + row("Balsa", run) + row("Other software", strings.Join(software, "; ")) +
		row("Machine", r.Machine) + row("Disk and network", r.Hardware)
}

const checksIntroduction = `# Further measurements

These figures come from the setup in [Benchmarks](../benchmarks.md#hardware-and-versions). Unless stated otherwise, a
cluster has three brokers and three replicas, and CPU use is the sum over the brokers. Scenarios that are not listed
were not measured on that setup; [Measuring performance](../design/performance.md) explains how to run them.

`

// checks returns the page checks.md. It mentions a target only if the target was missed.
func (r *Results) checks(sections []Section) string {
	var table, problems strings.Builder
	table.WriteString(header("Scenario", "Measurement", "Value", "Range of the samples"))
	for _, s := range sections {
		result := cmp.Or(r.Sections[s.Name], &Result{})
		for _, f := range result.Figures {
			if f.Missed() {
				fmt.Fprintf(&problems, "\n**%s: %q missed its target of %s.**\n", s.Title, f.Name, f.Target())
			}
			if s.Table == "" {
				table.WriteString(row(s.Title, f.Name, Quantity(f.Value, f.Unit), sampleRange(f)))
			}
		}
		if s.Table == "" && result.Problem != "" {
			fmt.Fprintf(&problems, "\n**%s did not complete: %s.**\n", s.Title, result.Problem)
		}
	}
	return checksIntroduction + table.String() + problems.String()
}

func sampleRange(f Figure) string {
	if f.Samples <= 1 {
		return ""
	}
	return Quantity(f.Min, "") + " to " + Quantity(f.Max, f.Unit)
}
