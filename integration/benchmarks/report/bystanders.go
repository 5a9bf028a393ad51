package report

import (
	"cmp"
	"maps"
	"os"
	"slices"
	"strings"
	"text/template"
)

// The name of a figure of bystanders is the name of a trouble, followed by one of these suffixes.
const (
	LongestWait = ": longest wait"
	MedianRate  = ": median rate"
	SlowestRate = ": lowest rate"
	// Failure replaces the other three. Its Note has the reason.
	Failure = ": failed"
)

var bystanderColumns = []string{LongestWait, MedianRate, SlowestRate}

// WriteBystanders generates the page of the sections of bystanders. Their figures are not among the stored results,
// which contribute only the description of the machine.
func (r *Results) WriteBystanders(path string, sections map[string]*Result) error {
	page := *r
	page.Sections = sections
	t, err := template.New("bystanders.tmpl").Funcs(template.FuncMap{
		"table": func(name string) string { return bystanderTable(page.section(name)) },
		"setup": func() string { return page.setup(slices.Sorted(maps.Keys(sections))) },
	}).ParseFS(templates, "bystanders.tmpl")
	if err != nil {
		return err
	}

	var b strings.Builder
	if err := t.Execute(&b, page); err != nil {
		return err
	}
	return os.WriteFile(path, []byte(b.String()), 0o644)
}

// bystanderTable has a row for each trouble, and three columns for each product.
func bystanderTable(result *Result) string {
	if len(result.Figures) == 0 {
		return table(nil, cmp.Or(string(result.Problem), notMeasured))
	}
	columns := products(result.Figures)
	titles := []string{"Trouble"}
	for _, product := range columns {
		for _, suffix := range bystanderColumns {
			titles = append(titles, product+suffix)
		}
	}

	trouble := func(f Figure) string { return f.Name[:strings.LastIndex(f.Name, ": ")] }
	var b strings.Builder
	b.WriteString(header(titles...))
	for _, group := range groupBy(result.Figures, trouble) {
		name := trouble(group[0])
		cells := []string{name}
		for _, product := range columns {
			cells = append(cells, bystanderCells(group, name, product)...)
		}
		b.WriteString(row(cells...))
	}
	return b.String()
}

func bystanderCells(figures []Figure, trouble, product string) (cells []string) {
	if f, failed := Find(figures, trouble+Failure, product); failed {
		return []string{"**failed:** " + f.Note, "", ""}
	}
	for _, suffix := range bystanderColumns {
		switch f, found := Find(figures, trouble+suffix, product); {
		case !found:
			cells = append(cells, notMeasured)
		case f.Missed():
			cells = append(cells, "**"+f.Text()+"**")
		default:
			cells = append(cells, f.Text())
		}
	}
	return cells
}
