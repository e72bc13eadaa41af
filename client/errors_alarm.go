package client

import (
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/millrace/millrace/wire"
)

// alarmError has the code that every broker gives for an alarm, because programs test for it.
func alarmError(command wire.Key, kind string) error {
	return fmt.Errorf("%w by a %s alarm: %w", ErrAlarm, kind, &CodeError{Command: command, Code: wire.CodePreconditionFailed})
}

// lastAttempt holds the result of a publisher's last attempt to connect, for callers whose context ends first.
type lastAttempt struct{ err atomic.Pointer[error] }

// explain adds the alarm that has refused that attempt, if one has.
func (a *lastAttempt) explain(err error) error {
	if a == nil {
		return err
	}
	if cause := a.err.Load(); cause != nil && errors.Is(*cause, ErrAlarm) {
		return fmt.Errorf("%w: %w", err, *cause)
	}
	return err
}
