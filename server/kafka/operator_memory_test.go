package kafka

import (
	"bufio"
	"bytes"
	"io"
	"net/http"
	"testing"

	"github.com/balsa-broker/balsa/internal/testkit"
)

func TestLargeTunneledAnswerHasNoSpareCapacity(t *testing.T) {
	const pieces, pieceBytes = 1025, 4096
	a := &operatorAnswer{header: http.Header{}, status: http.StatusOK, limit: maxOperatorAnswer}
	var want []byte
	for i := range pieces {
		piece := bytes.Repeat([]byte{byte(i)}, pieceBytes)
		_, err := a.Write(piece)
		testkit.Must(t, err)
		want = append(want, piece...)
	}

	encoded := encodeAnswer(a.status, a.header, a.pieces...)
	if spare := cap(encoded) - len(encoded); spare > pieceBytes {
		t.Errorf("the answer has %d spare bytes, want at most %d", spare, pieceBytes)
	}
	response, err := http.ReadResponse(bufio.NewReader(bytes.NewReader(encoded)), nil)
	testkit.Must(t, err)
	defer response.Body.Close()
	if got, err := io.ReadAll(response.Body); err != nil || !bytes.Equal(got, want) {
		t.Errorf("the body has %d bytes (%v), want the %d that were written", len(got), err, len(want))
	}
}
