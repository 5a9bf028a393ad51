package admin

import (
	"cmp"
	"io/fs"
	"regexp"
	"slices"
	"strings"
	"sync"
	"unicode"

	"github.com/yuin/goldmark/ast"

	"github.com/balsa-broker/balsa/docs"
)

// ManualSection is the text below one heading of the manual.
type ManualSection struct {
	Page    string `json:"page"` // the title of the page
	Heading string `json:"heading"`
	Link    string `json:"link"`
	// Text is an excerpt around the first match.
	Text string `json:"text"`

	lower  string // Text in lower case
	design bool
	score  int
}

const (
	maxSearchWords = 8
	maxFound       = 30
	excerptBytes   = 240
)

// sections splits the manual into sections on first use.
var sections = sync.OnceValue(func() (all []ManualSection) {
	_ = fs.WalkDir(docs.Pages, ".", func(file string, _ fs.DirEntry, _ error) error { // cannot fail, because the files are embedded in the binary
		if source, err := fs.ReadFile(docs.Pages, file); err == nil && strings.HasSuffix(file, ".md") {
			all = append(all, sectionsOf(file, source)...)
		}
		return nil
	})
	return all
})

// sectionsOf splits a page at its headings.
func sectionsOf(file string, source []byte) (all []ManualSection) {
	title := pageTitle(source)
	ids := anchors{}
	plain := strings.NewReplacer("`", "", "**", "", "|", " ", "---", "")
	for _, part := range headingStart.Split("\n"+string(source), -1)[1:] {
		heading, body, _ := strings.Cut(part, "\n")
		text := strings.Join(strings.Fields(plain.Replace(linkMarkup.ReplaceAllString(body, "$1"))), " ")
		all = append(all, ManualSection{
			Page: title, Heading: plain.Replace(heading), Link: pageLink("", file) + "#" + string(ids.Generate([]byte(heading), ast.KindHeading)),
			Text: text, lower: lowerASCII(text), design: strings.HasPrefix(file, "design/"),
		})
	}
	return all
}

var headingStart = regexp.MustCompile(`\n#+ `)

// lowerASCII converts only ASCII letters. Unlike strings.ToLower, it never changes byte offsets.
func lowerASCII(s string) string {
	return strings.Map(func(r rune) rune {
		if r > unicode.MaxASCII {
			return r
		}
		return unicode.ToLower(r)
	}, s)
}

// SearchManual returns the sections that contain all words of the query, with the best match first. Words in a heading
// weigh most, and user pages weigh more than design pages.
func SearchManual(query string) []ManualSection {
	wanted := strings.Fields(lowerASCII(query))
	wanted = wanted[:min(len(wanted), maxSearchWords)]
	found := []ManualSection{}
	for _, s := range sections() {
		if s.score = s.match(wanted); s.score > 0 {
			s.Text = s.excerpt(wanted)
			found = append(found, s)
		}
	}
	slices.SortStableFunc(found, func(a, b ManualSection) int { return cmp.Compare(b.score, a.score) })
	return found[:min(len(found), maxFound)]
}

// match returns the score of a section, or 0 if a word is missing.
func (s *ManualSection) match(wanted []string) (score int) {
	for _, word := range wanted {
		n := min(strings.Count(s.lower, word), 5) + 10*strings.Count(lowerASCII(s.Heading), word)
		if n == 0 {
			return 0
		}
		score += n
	}
	if !s.design {
		score *= 3
	}
	return score
}

func (s *ManualSection) excerpt(wanted []string) string {
	at := strings.Index(s.lower, strings.Join(wanted, " "))
	if at < 0 {
		at = strings.Index(s.lower, wanted[0])
	}
	text := s.Text
	if start := at - excerptBytes/3; start > 0 {
		text = "… " + text[strings.LastIndexByte(text[:start], ' ')+1:]
	}
	if len(text) > excerptBytes {
		text = text[:strings.LastIndexByte(text[:excerptBytes], ' ')+1] + "…"
	}
	return text
}
