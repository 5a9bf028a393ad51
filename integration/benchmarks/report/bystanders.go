package report

import (
	"cmp"
	"maps"
	"os"
	"slices"
	"strconv"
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

const (
	// NoTrouble is the name of the measurement that shows the noise.
	NoTrouble = "no trouble"
	// Busy ends the name of a trouble that takes CPU time or disk bandwidth.
	Busy = " (busy)"

	bystandersFile = "benchmarks/isolation.json"
)

var bystanderColumns = []string{LongestWait, MedianRate, SlowestRate}

// WriteBystanders stores one section of bystanders, and generates their page. The other sections of the same Setup are
// kept. They have their own file beside the page, because they are measured apart from the main results.
func (r *Results) WriteBystanders(path, section string, result *Result) error {
	file := strings.TrimSuffix(path, ".md") + ".json"
	earlier, err := loadFile(file)
	if err != nil {
		return err
	}

	// Bystanders are always measured on plain loopback.
	page := *r
	page.Profile = ""
	page.Emulation = nil
	page.Sections = map[string]*Result{}
	if earlier.Setup == page.Setup {
		page.Sections = earlier.Sections
	}
	page.Sections[section] = result
	if err := page.store(file); err != nil {
		return err
	}

	t, err := template.New("bystanders.tmpl").Funcs(template.FuncMap{
		"table": func(name string) string { return bystanderTable(page.section(name)) },
		"setup": func() string { return page.setup(slices.Sorted(maps.Keys(page.Sections))) },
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

// bystanderSummary has a row with the worst figures of each product in each section.
func (r *Results) bystanderSummary() string {
	var rows []string
	for _, s := range []struct{ name, clients string }{
		{"bystanders", "All five protocols, 256 MiB"},
		{"bystanders-kafka", "Kafka's protocol"},
		{"bystanders-rabbitmq", "AMQP 0-9-1 and 1.0"},
	} {
		figures := r.section(s.name).Figures
		for _, product := range products(figures) {
			rows = append(rows, row(append([]string{s.clients, product}, worstOf(figures, product)...)...))
		}
	}
	if len(rows) == 0 {
		return table(nil, notMeasured)
	}
	titles := header("Clients", "Product", "Troubles", "Failed", "Longest wait", "Lowest rate beside waiting clients")
	return titles + strings.Join(rows, "")
}

// worstOf returns the cells of a product in bystanderSummary.
func worstOf(figures []Figure, product string) []string {
	measured, failed := 0, 0
	var longest, lowest *Figure
	for _, f := range figures {
		switch {
		case f.Product != product || strings.HasPrefix(f.Name, NoTrouble):
		case strings.HasSuffix(f.Name, Failure):
			failed++
		case strings.HasSuffix(f.Name, LongestWait):
			measured++
			if longest == nil || f.Value > longest.Value {
				longest = &f
			}
		case strings.HasSuffix(f.Name, SlowestRate) && !strings.HasSuffix(f.Name, Busy+SlowestRate):
			if lowest == nil || f.Value < lowest.Value {
				lowest = &f
			}
		}
	}

	text := func(f *Figure) string {
		if f == nil {
			return notMeasured
		}
		return f.Text()
	}
	return []string{strconv.Itoa(measured + failed), strconv.Itoa(failed), text(longest), text(lowest)}
}
