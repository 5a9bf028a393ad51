package calls

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/wire"
)

// Envelope is the format around the JSON of a method's arguments (A) and result (R). New kinds of calls use Standard.
// The other envelopes remain because older brokers expect them.
//
//	          request                    response       error of the handler
//	Standard  {"method":name,"args":A}   {"result":R}   {"error":{"Code":code,"Message":text}}
//	Plain     A                          R              the transport's error
//	Prefixed  name, byte 0, A            R              the transport's error
//	Wrapped   A                          {"value":R}    {"value":zero R,"error":text}
type Envelope uint8

const (
	Standard Envelope = iota // the caller receives a handler's error as a *meta.Error
	Plain
	Prefixed
	Wrapped // the caller receives a handler's error as a Refusal
)

// Refusal is the error of a handler in a Wrapped response, as opposed to a failure of the call.
type Refusal string

func (r Refusal) Error() string { return string(r) }

// InvalidResponse is the error of a call whose response cannot be decoded.
type InvalidResponse struct{ error }

type standardRequest struct {
	Method string          `json:"method"`
	Args   json.RawMessage `json:"args"`
}

type standardResponse struct {
	Result json.RawMessage `json:"result,omitempty"`
	Error  *meta.Error     `json:"error,omitempty"`
}

type wrappedResponse struct {
	Value any     `json:"value"`
	Error Refusal `json:"error,omitempty"`
}

func (e Envelope) encodeRequest(name string, args any) ([]byte, error) {
	encoded, err := json.Marshal(args)
	if err != nil {
		return nil, err
	}
	switch e {
	case Standard:
		return json.Marshal(standardRequest{name, encoded})
	case Prefixed:
		return append([]byte(name+"\x00"), encoded...), nil
	}
	return encoded, nil
}

func (e Envelope) decodeRequest(payload []byte) (name string, args []byte, err error) {
	switch e {
	case Standard:
		var r standardRequest
		err := json.Unmarshal(payload, &r)
		return r.Method, r.Args, err
	case Prefixed:
		prefix, rest, _ := bytes.Cut(payload, []byte{0})
		return string(prefix), rest, nil
	}
	return "", payload, nil
}

func (e Envelope) encodeResult(result any) ([]byte, error) {
	switch e {
	case Standard:
		encoded, err := json.Marshal(result)
		if err != nil {
			return e.encodeError(nil, err)
		}
		return json.Marshal(standardResponse{Result: encoded})
	case Wrapped:
		return json.Marshal(wrappedResponse{Value: result})
	}
	return json.Marshal(result)
}

// encodeError answers with a handler's error. The argument none is the zero value of the method's result.
func (e Envelope) encodeError(none any, err error) ([]byte, error) {
	switch e {
	case Standard:
		code := kerr.UnknownServerError.Code
		if known, ok := errors.AsType[*meta.Error](err); ok {
			code = known.Code
		}
		return json.Marshal(standardResponse{Error: &meta.Error{Code: code, Message: err.Error()}})
	case Wrapped:
		return json.Marshal(wrappedResponse{none, Refusal(err.Error())})
	}
	return nil, err
}

// rejectArgs answers a request whose arguments cannot be decoded.
func (e Envelope) rejectArgs(err error) ([]byte, error) {
	switch e {
	case Plain:
		return nil, wire.ErrMalformed
	case Wrapped:
		return nil, fmt.Errorf("%w: %w", wire.ErrMalformed, err)
	}
	return e.encodeError(nil, err)
}

// decodeResponse stores the result through the given pointer, or returns the handler's error.
func (e Envelope) decodeResponse(payload []byte, result any) error {
	switch e {
	case Standard:
		var r standardResponse
		if err := unmarshalResponse(payload, &r); err != nil {
			return err
		}
		if r.Error != nil {
			return r.Error
		}
		return unmarshalResponse(r.Result, result)
	case Wrapped:
		r := wrappedResponse{Value: result}
		if err := unmarshalResponse(payload, &r); err != nil || r.Error == "" {
			return err
		}
		return r.Error
	}
	return unmarshalResponse(payload, result)
}

func unmarshalResponse(payload []byte, v any) error {
	if err := json.Unmarshal(payload, v); err != nil {
		return InvalidResponse{err}
	}
	return nil
}
