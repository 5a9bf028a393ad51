package console

import (
	"html/template"
	"net/http"
	"strings"

	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/server/admin"
)

// manualPage is a page of the manual. The body comes from the binary, not from users.
type manualPage struct {
	Body     template.HTML
	Link     string // the address of this page
	Contents []admin.ManualPart
	Headings []admin.ManualEntry
}

func (c *Console) manual(w http.ResponseWriter, v *visit) error {
	name := strings.Trim(v.r.PathValue("page"), "/")
	title, body, err := admin.ManualPage(name)
	if err != nil {
		return operations.Missing("the manual has no such page")
	}
	w.Header().Set("Vary", "Accept")
	data := manualPage{body, "/docs/" + name, admin.ManualContents(), admin.ManualHeadings(name)}
	v.render(w, http.StatusOK, &page{Template: "manual", Title: title, Section: "manual", D: data})
	return nil
}

// Search is the result of a search in the manual, with the best match first.
type Search struct {
	Sections []admin.ManualSection `json:"sections"`
}

func readSearch(v *visit) (*Search, error) { return &Search{admin.SearchManual(v.query.Get("q"))}, nil }
