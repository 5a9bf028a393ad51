package rest

import (
	"cmp"
	"slices"
	"strings"

	"github.com/balsa-broker/balsa/service/schema/registry"
	"github.com/balsa-broker/balsa/service/schema/store"
)

// configUpdate is a configuration in a PUT and in its response, where the level has another name.
type configUpdate struct {
	store.Config
	Compatibility  string `json:"compatibility,omitempty"`
	ValidateFields bool   `json:"validateFields,omitempty"`
}

type modeJSON struct {
	Mode store.Mode `json:"mode"`
}

func getConfig(s *registry.Session, r *Request) (any, error) {
	return s.Config(r.scope(), r.flag("defaultToGlobal") || r.path["subject"] == "")
}

func putConfig(s *registry.Session, r *Request) (any, error) {
	var update configUpdate
	var names registry.ConfigNames
	if err := cmp.Or(r.decode(&update), r.decode(&names)); err != nil {
		return nil, err
	}
	if update.ValidateFields {
		return nil, registry.InvalidConfig.Errorf("Balsa does not support validateFields.")
	}
	update.Level = cmp.Or(update.Compatibility, update.Level)
	stored, err := s.SetConfig(r.scope(), update.Config, names)
	response := configUpdate{Config: stored, Compatibility: stored.Level}
	response.Level = ""
	return response, err
}

func deleteConfig(s *registry.Session, r *Request) (any, error) { return s.DeleteConfig(r.scope()) }

func getMode(s *registry.Session, r *Request) (any, error) {
	m, err := s.Mode(r.scope(), r.flag("defaultToGlobal") || r.path["subject"] == "")
	return modeJSON{m}, err
}

func putMode(s *registry.Session, r *Request) (any, error) {
	var update modeJSON
	if err := r.decode(&update); err != nil {
		return nil, err
	}
	m, err := s.SetMode(r.scope(), update.Mode, r.flag("force"))
	return modeJSON{m}, err
}

func deleteMode(s *registry.Session, r *Request) (any, error) {
	m, err := s.DeleteMode(r.scope())
	return modeJSON{m}, err
}

func listContexts(s *registry.Session, r *Request) (any, error) {
	other := func(name string) bool { return !strings.HasPrefix(name, r.query.Get("contextPrefix")) }
	return page(r, slices.DeleteFunc(s.Contexts(), other)), nil
}

func deleteContext(s *registry.Session, r *Request) (any, error) {
	return struct{}{}, s.DeleteContext(contextName(r.path["context"]))
}

func reserveIDs(s *registry.Session, r *Request) (_ any, err error) {
	var highest struct {
		ID int32 `json:"id"`
	}
	if err := r.decode(&highest); err != nil {
		return nil, err
	}
	highest.ID, err = s.ReserveIDs(r.context, highest.ID)
	return highest, err
}
