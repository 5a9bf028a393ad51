package report

import (
	"cmp"
	"embed"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"text/template"
)

const notMeasured = "not measured"

//go:embed *.tmpl
var templates embed.FS

// Write stores the results in the docs directory, and generates the page of the named sections. If the parent
// directory has a README.md, Write also replaces its section "Performance".
func (r *Results) Write(docs string, sections []string) error {
	write := func(file, text string) error { return os.WriteFile(filepath.Join(docs, file), []byte(text), 0o644) }
	// Store the results first, so that they are not lost if a page cannot be updated.
	err := r.Store(docs)
	if err != nil {
		return err
	}
	if r.bystanders, err = loadFile(filepath.Join(docs, bystandersFile)); err != nil {
		return err
	}
	page, err := r.render("benchmarks.tmpl", sections)
	if err != nil {
		return err
	}
	errs := []error{write("benchmarks.md", page)}
	for section, c := range charts {
		errs = append(errs, write(c.file, c.svg(chartPoints(r.section(section).Figures))))
	}
	return errors.Join(append(errs, r.updateReadme(filepath.Join(docs, "..", "README.md"), sections))...)
}

func (r *Results) updateReadme(path string, sections []string) error {
	readme, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	const heading, next = "\n## Performance\n\n", "\n## "
	before, rest, _ := strings.Cut(string(readme), heading)
	_, after, found := strings.Cut(rest, next)
	if !found {
		return fmt.Errorf("%s has no section Performance that another section follows", path)
	}
	text, err := r.render("readme.tmpl", sections)
	if err != nil {
		return err
	}
	return os.WriteFile(path, []byte(before+heading+text+next+after), 0o644)
}

func (r *Results) section(name string) *Result { return cmp.Or(r.Sections[name], &Result{}) }

// Published returns the figures of the main page.
func (r *Results) Published(sections []string) (figures []Figure) {
	for _, s := range sections {
		figures = append(figures, r.section(s).Figures...)
	}
	return figures
}

func (r *Results) render(name string, sections []string) (string, error) {
	t, err := template.New(name).Funcs(template.FuncMap{
		"table":      r.sectionTable,
		"minimums":   r.minimumTable,
		"chart":      r.chartLink,
		"setup":      func() string { return r.setup(sections) },
		"losses":     func() string { return r.lossTable(sections) },
		"noise":      func() string { return noise(r.Published(sections)) },
		"tiePercent": func() int { return TiePercent },
		"bystanders": r.bystanders.bystanderSummary,
		"headlines":  func() string { return table(headlines(r.Published(sections)), notMeasured) },
	}).ParseFS(templates, name)
	if err != nil {
		return "", err
	}
	var b strings.Builder
	err = t.Execute(&b, r)
	return b.String(), err
}

// headlines returns the figures for the README.
func headlines(figures []Figure) []Figure {
	return slices.DeleteFunc(figures, func(f Figure) bool { return !f.Headline })
}

// sectionTable returns the table of a section, in the order of its chart.
func (r *Results) sectionTable(name string) string {
	result := r.section(name)
	byX := func(a, b Figure) int { return cmp.Compare(a.X, b.X) }
	figures := slices.SortedStableFunc(slices.Values(result.Figures), byX)
	return table(figures, cmp.Or(string(result.Problem), notMeasured))
}

func (r *Results) chartLink(section, dir string) string {
	if len(chartPoints(r.section(section).Figures)) == 0 {
		return ""
	}
	return fmt.Sprintf("![%s](%s)\n\n", charts[section].title, dir+charts[section].file)
}

func (r *Results) lossTable(sections []string) string {
	var rows []string
	for _, s := range sections {
		rows = append(rows, losses(r.section(s).Figures)...)
	}
	if len(rows) == 0 {
		return "Balsa loses no row of the tables above.\n"
	}
	return "These are all the rows above in which another product is better by more than the noise.\n\n" +
		header("Measurement", Balsa, "Best product") + strings.Join(rows, "")
}

// noise describes how much the runs of a figure differ.
func noise(figures []Figure) string {
	var spreads []float64
	for _, f := range figures {
		if f.Samples > 1 && f.Value > 0 {
			spreads = append(spreads, 100*(f.Max-f.Min)/f.Value)
		}
	}
	if len(spreads) == 0 {
		return ""
	}
	slices.Sort(spreads)
	return fmt.Sprintf("The best and the worst run of a figure typically differ by %.0f %%, "+
		"and for a tenth of the figures by %.0f %% or more.\n`docs/%s` has the range of each figure.\n",
		spreads[len(spreads)/2], spreads[len(spreads)*9/10], resultsFile)
}

func row(cells ...string) string { return "| " + strings.Join(cells, " | ") + " |\n" }

func header(cells ...string) string {
	return row(cells...) + strings.Repeat("|---", len(cells)) + "|\n"
}

func (r *Results) setup(sections []string) string {
	software := []string{r.Software}
	for _, s := range sections {
		if result := r.Sections[s]; result != nil && result.Version != "" && !slices.Contains(software, result.Version) {
			software = append(software, result.Version)
		}
	}
	run := fmt.Sprintf("commit %s, measured on %s", r.Commit, r.Date)
	if r.Short {
		run += "; **a shortened trial run, whose figures are not comparable**"
	}
	return header("Item", "Value") + row("Balsa", run) + row("Other software", strings.Join(software, "; ")) +
		row("Machine", r.Machine) +
		row("Disk writes, direct and synced", diskRate(r.DiskWriteRate, 3)+" with three replicas") +
		row("Disk reads, direct", diskRate(r.DiskReadRate, 1)) +
		row("The kernel's limit of dirty pages", Quantity(r.DirtyLimit/1e9, "GB")) + row("Sync and network", r.Hardware)
}

func diskRate(bytes, copies float64) string {
	return Quantity(bytes/1e6, "MB/s") + ", or " + Quantity(bytes/copies/1024, "records of 1 KiB per second")
}
