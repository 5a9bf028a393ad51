package message

import "fmt"

// Headers of half messages.
const (
	HeaderHalfID       = "balsa-half-id"       // the transaction ID, on half messages and on decisions
	HeaderHalfDecision = "balsa-half-decision" // marks a message as the decision of a transaction
	HeaderHalfQuestion = "balsa-half-question" // the number of a check request, starting at 1
)

// Values of the header balsa-half-decision.
const (
	Commit   = "commit"
	Rollback = "rollback"
)

// Half returns the transaction that a message of a half queue belongs to. decision is empty for a half message.
func (m *Message) Half() (id, decision string, err error) {
	id, _ = lastHeader(m.Properties, HeaderHalfID)
	decision, decides := lastHeader(m.Properties, HeaderHalfDecision)
	switch {
	case id == "" || len(id) > maxName:
		return "", "", fmt.Errorf("the header %s names the transaction, in 1 to %d bytes", HeaderHalfID, maxName)
	case decides && decision != Commit && decision != Rollback:
		return "", "", fmt.Errorf("the header %s is %s or %s, not %.40q", HeaderHalfDecision, Commit, Rollback, decision)
	}
	return id, decision, nil
}
