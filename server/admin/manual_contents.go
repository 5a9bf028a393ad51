package admin

import (
	"slices"
	"strings"
	"sync"

	"github.com/yuin/goldmark/ast"
	markdown "github.com/yuin/goldmark/text"
)

// ManualEntry is an entry of a table of contents: a page, or a heading of a page.
type ManualEntry struct {
	Title, Link string
	Nested      bool // the heading belongs to the last one before it that is not nested
}

// ManualPart is a section of the manual's index, with the pages that it links to.
type ManualPart struct {
	Title string // empty for the introduction
	Pages []ManualEntry
}

// ManualContents returns the pages by the sections of the index. The caller must not modify the result.
var ManualContents = sync.OnceValue(func() []ManualPart {
	_, index, _ := pageSource("") // cannot fail, because the index is embedded in the binary
	return contentsOf(index)
})

// contentsOf lists each page once: where the index links to it most deliberately. A link in a section outranks one in
// the introduction, and a link to the whole page outranks one to a heading.
func contentsOf(index []byte) []ManualPart {
	type mention struct {
		part, rank int
		link       string
	}
	parts := []ManualPart{{}}
	var mentions []mention
	best := map[string]int{} // by link: an index into mentions
	visitPage("README.md", index, func(n ast.Node) {
		if h, ok := n.(*ast.Heading); ok && h.Level == 2 {
			parts = append(parts, ManualPart{Title: plainText(h, index)})
		}
		link, ok := n.(*ast.Link)
		if !ok {
			return
		}
		target, _, hasAnchor := strings.Cut(string(link.Destination), "#")
		m := mention{part: len(parts) - 1, rank: min(len(parts)-1, 1), link: target}
		if !hasAnchor {
			m.rank += 2
		}
		if i, known := best[target]; !known || m.rank > mentions[i].rank {
			best[target] = len(mentions)
		}
		mentions = append(mentions, m)
	})

	// A page is listed under its own title, because the text of a link may be part of a sentence.
	for i, m := range mentions {
		name, isLocal := strings.CutPrefix(m.link, manualRoot+"/")
		if _, source, err := pageSource(name); err == nil && isLocal && best[m.link] == i {
			title := strings.ReplaceAll(pageTitle(source), "`", "")
			parts[m.part].Pages = append(parts[m.part].Pages, ManualEntry{Title: title, Link: m.link})
		}
	}
	return slices.DeleteFunc(parts, func(p ManualPart) bool { return len(p.Pages) == 0 })
}

// ManualHeadings returns the headings of the second and third level of a page. See pageSource for the name.
func ManualHeadings(name string) (headings []ManualEntry) {
	file, source, err := pageSource(name)
	if err != nil {
		return nil
	}
	visitPage(file, source, func(n ast.Node) {
		h, ok := n.(*ast.Heading)
		if !ok || h.Level < 2 || h.Level > 3 {
			return
		}
		value, _ := h.AttributeString("id")
		id, _ := value.([]byte)
		entry := ManualEntry{Title: plainText(h, source), Link: "#" + string(id), Nested: h.Level == 3}
		headings = append(headings, entry)
	})
	return headings
}

// visitPage calls f for each node of a page, with the links and IDs that the rendered page has.
func visitPage(file string, source []byte, f func(ast.Node)) {
	visitNodes(pages.Parser().Parse(markdown.NewReader(source), pageContext(file)), f)
}

func visitNodes(n ast.Node, f func(ast.Node)) {
	f(n)
	for child := n.FirstChild(); child != nil; child = child.NextSibling() {
		visitNodes(child, f)
	}
}

// plainText returns the text of a node without its markup.
func plainText(n ast.Node, source []byte) string {
	var b strings.Builder
	visitNodes(n, func(n ast.Node) {
		if text, ok := n.(*ast.Text); ok {
			b.Write(text.Value(source))
		}
	})
	return b.String()
}
