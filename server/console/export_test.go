package console

import (
	"reflect"
	"strings"
)

// Route describes a view or an action to the tests that run a whole broker.
type Route struct {
	Name, About string
	Fields      []Field
	Answer      reflect.Type
	Records     bool
}

type Field struct {
	Name, Help string
	Choices    []string
	Required   bool
}

func fieldsOf(fields []field) (all []Field) {
	for _, f := range fields {
		help := f.help
		if f.label != "" {
			help = strings.TrimSpace(f.label + ". " + f.help)
		}
		all = append(all, Field{f.name, help, f.choices, f.required})
	}
	return all
}

func Views() (all []Route) {
	for _, w := range views() {
		all = append(all, Route{w.name, w.about, fieldsOf(w.params), w.answer, w.records})
	}
	return all
}

func Actions() (all []Route) {
	for _, a := range actions() {
		all = append(all, Route{a.name, a.title + ".", fieldsOf(a.fields), reflect.TypeFor[Change](), true})
	}
	return all
}
