package catalog

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"reflect"

	"github.com/millrace/millrace/replication/protocol"
	"github.com/millrace/millrace/segstore/chunk"
)

// Command is one change of the catalog. It carries the time and all random values, so that
// every node applies it alike.
type Command struct {
	// Request is a random id that stays the same in every retry. If it is empty the result
	// is not remembered, which is safe for commands that name the state that they expect.
	Request string
	// At is the proposer's time. The catalog reads no clock.
	At chunk.Timestamp
	// By is the user who asks for the change, for the audit log. Leave it empty until all members
	// run a release with an audit log (State.KeepsEvents).
	By Actor
	// Body is what to do.
	Body Body
}

// Body is one kind of command: CreateStreams, GrantEpochs and so on.
type Body interface {
	// kind is the type's name in JSON.
	kind() string
	// apply changes the state that is being edited and returns the answer.
	apply(e *edit) []Outcome
}

// Outcome is the answer to one part of a command: to one stream of many.
type Outcome struct {
	Refusal     *Refusal          `json:"refusal,omitempty"` // nil: it was done
	Incarnation chunk.Incarnation `json:"incarnation,omitzero"`
	Epoch       chunk.Epoch       `json:"epoch,omitempty"`
	// Registration is the new number of the replica's entry, if the command has registered it.
	Registration protocol.Registration `json:"registration,omitempty"`
}

// Err returns the refusal as an error.
func (o Outcome) Err() error {
	if o.Refusal == nil {
		return nil
	}
	return o.Refusal
}

// Result is the answer to a command: one outcome for each of its parts, in
// their order; commands without parts have one.
type Result struct {
	Outcomes []Outcome `json:"outcomes"`
}

// Err returns the first refusal.
func (r Result) Err() error {
	for _, o := range r.Outcomes {
		if err := o.Err(); err != nil {
			return err
		}
	}
	return nil
}

// envelope is a command in JSON.
type envelope struct {
	// Version is the lowest version that understands this command. So older nodes keep
	// working until a command really uses something new.
	Version int             `json:"v"`
	Kind    string          `json:"type"`
	Request string          `json:"id,omitempty"`
	At      chunk.Timestamp `json:"at"`
	By      Actor           `json:"by,omitzero"`
	Body    json.RawMessage `json:"body"`
}

// bodies are the kinds of commands.
var bodies = map[string]entry{}

// entry is one kind of command.
type entry struct {
	empty func() Body
	since int // the Version that it came with
}

// enter registers a kind of command that has always been there; T is its struct.
func enter[T any, P interface {
	*T
	Body
}]() {
	enterSince[T, P](1)
}

// enterSince registers a kind of command that came with a Version.
func enterSince[T any, P interface {
	*T
	Body
}](version int) {
	name := P(new(T)).kind()
	if _, twice := bodies[name]; twice {
		panic("catalog: two commands of type " + name)
	}
	bodies[name] = entry{func() Body { return P(new(T)) }, version}
	findTags(reflect.TypeFor[P]())
}

func init() { // the registration table
	enter[CreateStreams]()
	enter[DeleteStreams]()
	enter[SetRetention]()
	enter[GrantEpochs]()
	enter[AssignLeaders]()
	enter[RegisterReplicas]()
	enter[ClearReplicas]()
	enter[AddReplicas]()
	enter[ChangeVoters]()
	enter[RetireReplicas]()
	enter[RemoveReplicas]()
	enter[TransferLeaders]()
	enter[PutNode]()
	enter[MarkNode]()
	enter[RemoveNode]()
	enter[GiveUpNodes]()
	enter[CreateVHost]()
	enter[DeleteVHost]()
	enter[PutUser]()
	enter[ChangeUser]()
	enter[DeleteUser]()
	enter[SetPermission]()
	enter[ClearPermission]()
	enter[CreateSuperStream]()
	enter[DeleteSuperStream]()
	enter[JoinGroup]()
	enter[LeaveGroups]()
	enter[StoppedMember]()
	enter[ActivateGroup]()
	enter[ReachMembers]()
	enter[SetGossipKey]()
	enterSince[ChangeScramKeys](Release011)
	enterSince[ChangeGroups](2)
	enterSince[RaiseVersion](Release02)
	enterSince[LimitVHost](Release02)
	enterSince[LimitUser](Release02)
	enterSince[BindPartition](Release02)
	enterSince[UnbindPartition](Release02)
	enterSince[FinishRestore](Release02)
	enterSince[TrimStream](Release02)
	enterSince[PinLeader](Release02)
	enterSince[UndeleteStreams](Release02)
	enterSince[ExpireDeleted](Release02)
	enterSince[LoseCopies](Release02)
	enterSince[WantCopies](Release03)
	enterSince[ChangePolicies](Release03)
	enterSince[UpdateVHostMetadata](Release03)
	enterSince[CreateFeed](Release03)
	enterSince[DeleteFeed](Release03)
	enterSince[ChangeMirror](Release03)
	enterSince[RenameStream](Release03)
	enterSince[DeclareExchange](Release03)
	enterSince[DeleteExchange](Release03)
	enterSince[Bind](Release03)
	enterSince[Unbind](Release03)
	enterSince[ExamineDeleted](Release04)
	enterSince[MarkOutdated](Release04)
	enterSince[MarkItems](Release04)
	enterSince[FollowSource](Release04)
	enterSince[SettleVoters](Release04)
	enterSince[SetTopicPermission](Release04)
	enterSince[ClearTopicPermissions](Release04)
	enterSince[RecoverStreams](Release04)
	enterSince[StepSwitch](Release04)
	enterSince[StartBucket](Release04)
	enterSince[StopBucket](Release04)
	enterSince[RecordLease](Release04)
	enterSince[HoldLease](Release04)
	enterSince[HaltBucket](Release04)
	enterSince[ResumeBucket](Release04)
	enterSince[ReportBucket](Release04)
	enterSince[NoteSweep](Release04)
	enterSince[SaveStreams](Release04)
	enterSince[StoreStreams](Release04)
	enterSince[ResumeStream](Release04)
	enterSince[NoteBucketDamage](Release05)
	enterSince[LiftBucketHalt](Release05)
	enterSince[PauseSweep](Release05)
	enterSince[OrderBalance](Release04)
	enterSince[EndBalance](Release04)
	enterSince[RecordAuditEntry](Release04)
	enterSince[BeginTakeOver](Release05)
	enterSince[FinishTakeOver](Release05)
	enterSince[DrainNodes](Release07)
	enterSince[BindPartitions](Release07)
	enterSince[RecordBaselines](Release07)
	enterSince[SetFeedPassword](Release07)
	enterSince[JoinKafkaGroup](Release09)
	enterSince[AssignKafkaMember](Release09)
	enterSince[LeaveKafkaGroup](Release09)
	enterSince[JoinLedGroup](Release010)
	enterSince[AssignLedGroup](Release010)
	enterSince[SetKafkaConfigs](Release010)
	enterSince[DeleteKafkaRecords](Release010)
	enterSince[EndLedJoins](Release011)
	enterSince[ChangeKafkaMembers](Release011)
	enterSince[RaiseStarts](Release011)
	enterSince[StartCleaning](Release011)
	enterSince[DeleteOrphans](Release011)
	enterSince[RecordSourceVHosts](Release011)
	enterSince[SwitchVHosts](Release011)
	enterSince[PromoteVHost](Release011)
	enterSince[CleanMirrors](Release011)
}

// Encode writes the command as JSON.
func (c Command) Encode() []byte {
	body, err := json.Marshal(c.Body)
	if err != nil {
		panic(fmt.Sprintf("catalog: encode %s: %v", c.Body.kind(), err))
	}
	b, err := json.Marshal(envelope{Version: c.version(), Kind: c.Body.kind(), Request: c.Request, At: c.At, By: c.By, Body: body})
	if err != nil {
		panic(fmt.Sprintf("catalog: encode %s: %v", c.Body.kind(), err))
	}
	return b
}

// Decode reads a command. Its errors are ErrMalformed, ErrNewerVersion and
// ErrUnknownCommand; on each of them the node must stop.
func Decode(b []byte) (Command, error) {
	var e envelope
	if err := json.Unmarshal(b, &e); err != nil {
		return Command{}, fmt.Errorf("%w: command: %v", ErrMalformed, err)
	}
	if e.Version > Version {
		return Command{}, fmt.Errorf("%w: command %q is of version %d, this program knows up to %d: upgrade this node",
			ErrNewerVersion, e.Kind, e.Version, Version)
	}
	if e.Version < 1 {
		return Command{}, fmt.Errorf("%w: command %q is of version %d", ErrMalformed, e.Kind, e.Version)
	}
	kind, ok := bodies[e.Kind]
	if !ok {
		return Command{}, fmt.Errorf("%w: %q of version %d: upgrade this node", ErrUnknownCommand, e.Kind, e.Version)
	}
	body := kind.empty()
	if err := strict(e.Body, body); err != nil {
		return Command{}, fmt.Errorf("%w: command %q: %v", ErrMalformed, e.Kind, err)
	}
	return Command{Request: e.Request, At: e.At, By: e.By, Body: body}, nil
}

// strict decodes JSON and rejects unknown fields and trailing data. An unknown field could
// change the meaning.
func strict(b []byte, v any) error {
	d := json.NewDecoder(bytes.NewReader(b))
	d.DisallowUnknownFields()
	if err := d.Decode(v); err != nil {
		return err
	}
	if _, err := d.Token(); err != io.EOF {
		return fmt.Errorf("bytes behind the value")
	}
	return nil
}
