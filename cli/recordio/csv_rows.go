package recordio

import (
	"bufio"
	"bytes"
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"unicode/utf8"
)

// csvRows reads CSV with the separators and line ends of any spreadsheet, and keeps the text of each row.
type csvRows struct {
	reader  *csv.Reader
	in      io.Reader
	limit   int
	width   int    // the number of cells in the header, once it is known
	sepLine string // the line that names the separator, if there is one
	guessed bool   // the first row has other possible separators
	onlyCR  bool   // lines end with a carriage return alone
	text    []byte // the input that has been read after the last row
	line    int    // the line on which text begins
}

// newCSVRows detects the separator and the line ends in the first line that is not blank.
func newCSVRows(in io.Reader, limit int) (*csvRows, error) {
	buffered := bufio.NewReader(in)
	head, err := firstCSVLine(buffered, limit)
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	r := &csvRows{in: io.MultiReader(bytes.NewReader(head), buffered), limit: limit, line: 1}
	if bytes.HasSuffix(head, []byte("\r")) {
		next, _ := buffered.Peek(1)
		r.onlyCR = string(next) != "\n"
	}
	r.reader = csv.NewReader(r)
	r.reader.FieldsPerRecord = -1
	r.reader.Comma, r.guessed = csvSeparator(string(head))
	// A space after each separator of the first row shows that the file was typed that way.
	comma := []byte(string(r.reader.Comma))
	spaced := bytes.Count(head, append(comma, ' '))
	r.reader.TrimLeadingSpace = spaced > 0 && spaced == bytes.Count(head, comma) && r.reader.Comma != '\t'
	if named, ok := strings.CutPrefix(strings.Trim(string(head), "\r\n\""), "sep="); ok && len(named) == 1 {
		r.reader.Comma, r.sepLine = rune(named[0]), "sep="+named+"\n"
		_, _, err = r.next()
		return r, err
	}
	return r, nil
}

// firstCSVLine reads up to the first line end that follows some text, outside of quotes.
func firstCSVLine(in *bufio.Reader, limit int) (head []byte, err error) {
	for quoted, blank := false, true; len(head) <= limit; {
		c, err := in.ReadByte()
		if err != nil {
			return head, err
		}
		head = append(head, c)
		if (c == '\n' || c == '\r') && !quoted && !blank {
			return head, nil
		}
		quoted, blank = quoted != (c == '"'), blank && c <= ' '
	}
	return nil, fmt.Errorf("the first row is %w", errTooLong(limit))
}

// csvSeparator returns the separator outside of quotes. Of several, it takes the one that is least likely in a name.
func csvSeparator(header string) (separator rune, guessed bool) {
	counts, quoted := map[rune]int{}, false
	for _, c := range header {
		quoted = quoted != (c == '"')
		if !quoted {
			counts[c]++
		}
	}
	found := slices.DeleteFunc([]rune("\t;,|"), func(c rune) bool { return counts[c] == 0 })
	if len(found) == 0 {
		return ',', false
	}
	return found[0], len(found) > 1
}

// Read supplies the csv.Reader, which asks for more only while its row is incomplete.
func (r *csvRows) Read(p []byte) (int, error) {
	if len(r.text) > r.limit {
		return 0, fmt.Errorf("%w; a quote may be unclosed", errTooLong(r.limit))
	}
	n, err := r.in.Read(p)
	r.text = append(r.text, p[:n]...)
	if r.onlyCR {
		copy(p, bytes.ReplaceAll(p[:n], []byte("\r"), []byte("\n")))
	}
	return n, err
}

// next returns the next row that is not blank, as an item without its record.
func (r *csvRows) next() (Item, []string, error) {
	for {
		start := r.reader.InputOffset()
		cells, err := r.reader.Read()
		item := r.take(int(r.reader.InputOffset() - start))
		switch syntax, malformed := errors.AsType[*csv.ParseError](err); {
		case malformed && syntax.Line > syntax.StartLine:
			// The quote has swallowed other lines, so it is unknown where the next row begins.
			return item, nil, fmt.Errorf("a quoted cell that reaches line %d is not closed properly", syntax.Line)
		case malformed && r.mayEndInQuotes(string(item.Text)):
			// The reader would take the other lines of that cell for rows.
			return item, nil, errors.New("the row has a stray quote, and a quoted cell that may have more lines")
		case malformed:
			item.Invalid = fmt.Errorf("this is not CSV: %w at position %d", syntax.Err, syntax.Column)
		case err != nil:
			return item, nil, err
		case !utf8.Valid(item.Text):
			item.Invalid = errors.New("the row is not UTF-8; " + encodingAdvice)
		case !slices.ContainsFunc(cells, hasText):
			continue
		default:
			r.restoreLineEnds(cells, item.Text)
		}
		return item, cells, nil
	}
}

// mayEndInQuotes reports whether a line that is not valid CSV may leave a quoted cell open. Such a cell begins with a
// quote, and seems to end with a quote before a separator or the end of the line. That quote may be a stray one too, so
// it is trusted only if the row then has the right number of cells.
func (r *csvRows) mayEndInQuotes(line string) bool {
	var open, anyQuoted bool
	cells := 0
	for part := range strings.SplitSeq(line, string(r.reader.Comma)) {
		if !open {
			cells++
			part, open = strings.CutPrefix(strings.TrimLeft(part, " "), `"`)
			anyQuoted = anyQuoted || open
		}
		if closing := len(part) - len(strings.TrimRight(part, `"`)); closing%2 == 1 { // A pair stands for a quote.
			open = false
		}
	}
	return open || (anyQuoted && cells != r.width)
}

// restoreLineEnds gives quoted cells the line ends that they have in the text of their row. The csv.Reader returns a
// line feed for each of them.
func (r *csvRows) restoreLineEnds(cells []string, text []byte) {
	if bytes.IndexByte(text, '\r') < 0 {
		return
	}

	// Every line end within the row belongs to a cell.
	var ends []string
	for i, c := range text {
		switch {
		case c == '\n' && !r.onlyCR && i > 0 && text[i-1] == '\r':
			ends = append(ends, "\r\n")
		case c == '\n':
			ends = append(ends, "\n")
		case c == '\r' && r.onlyCR:
			ends = append(ends, "\r")
		}
	}

	for i, cell := range cells {
		var restored strings.Builder
		for line := range strings.Lines(cell) {
			content, ended := strings.CutSuffix(line, "\n")
			restored.WriteString(content)
			if ended {
				restored.WriteString(ends[0])
				ends = ends[1:]
			}
		}
		cells[i] = restored.String()
	}
}

func (r *csvRows) countLineEnds(text []byte) int {
	n := bytes.Count(text, []byte("\n"))
	if r.onlyCR {
		n += bytes.Count(text, []byte("\r"))
	}
	return n
}

// take consumes the text of a row, including the empty lines before it.
func (r *csvRows) take(size int) Item {
	row := bytes.TrimLeft(r.text[:size], "\r\n")
	first := r.line + r.countLineEnds(r.text[:size-len(row)])
	item := itemOnLine(first, bytes.TrimRight(row, "\r\n"))
	item.After.Line += r.countLineEnds(item.Text)
	r.text, r.line = r.text[size:], item.After.Line
	return item
}

func hasText(cell string) bool { return strings.TrimSpace(cell) != "" }
