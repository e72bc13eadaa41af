package catalog

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/millrace/millrace/segstore/chunk"
)

// auditor finds what one command has done. It compares the states before and after, so a command
// that was refused or has changed nothing yields no audit entry. Details name single fields and never a
// whole command, which may hold a secret.
type auditor struct {
	before, after *State
	at            chunk.Timestamp
	entries       []AuditEntry
}

// audit adds the audit entries of a command. It returns false if the auditor has no rule for that kind
// of command.
func (a *auditor) audit(body Body) bool {
	switch c := body.(type) {
	case *RecordAuditEntry:
		a.add(c.AuditEntry.Class.index() >= 0, c.AuditEntry)
	case *GrantEpochs, *AssignLeaders, *RegisterReplicas, *ClearReplicas, *ChangeVoters, *SettleVoters, *RemoveReplicas,
		*PutNode, *RemoveNode, *GiveUpNodes, *MarkOutdated, *RaiseVersion, *SetGossipKey, *LoseCopies, *ExamineDeleted,
		*JoinGroup, *LeaveGroups, *StoppedMember, *ReachMembers, *ChangeGroups, *MarkItems, *RecordBaselines, *FollowSource, *RenameStream,
		*StartBucket, *RecordLease, *HoldLease, *HaltBucket, *ReportBucket, *NoteSweep, *SaveStreams, *StoreStreams,
		*NoteBucketDamage, *LiftBucketHalt, *PauseSweep, *JoinKafkaGroup, *AssignKafkaMember, *LeaveKafkaGroup,
		*ChangeKafkaMembers, *JoinLedGroup, *EndLedJoins, *AssignLedGroup, *CleanMirrors:
		// These commands are the cluster's own, even if a user's request leads to one.
	default:
		return a.auditLifecycle(body) || a.auditStreams(body) || a.auditExchanges(body) || a.auditAccess(body) || a.auditCluster(body) || a.auditSites(body)
	}
	return true
}

// auditLifecycle covers the commands that create and delete streams.
func (a *auditor) auditLifecycle(body Body) bool {
	switch c := body.(type) {
	case *CreateStreams:
		for _, n := range c.Streams {
			action := either(n.Mirror, "created mirror", either(n.Origin.ID != "", "began to restore stream", "created stream"))
			a.stream(n.Incarnation, RoutineEvent, action, pairsText(n.Arguments.Map()))
		}
	case *DeleteStreams:
		for _, o := range c.Streams {
			a.stream(o.Incarnation, a.deletionOf(o.VHost, o.Name), either(c.OnlyIfNeverLed, "gave up creating stream", "deleted stream"), when(!c.OnlyIfNeverLed, finality(c.KeepMillis)))
		}
	case *CreateSuperStream:
		if x, created := addedExchange(a.before.SuperStream, a.after.SuperStream, c.VHost, c.Name); created {
			a.add(true, AuditEntry{RoutineEvent, "created super stream", c.VHost, c.Name, streamsText(x.Streams())})
		}
	case *DeleteSuperStream:
		switch x, deleted := addedExchange(a.after.SuperStream, a.before.SuperStream, c.VHost, c.Name); {
		case !deleted:
		case c.OnlyIfNeverLed:
			a.add(true, AuditEntry{RoutineEvent, "gave up creating super stream", c.VHost, c.Name, ""})
		case c.KeepStreams:
			a.add(true, AuditEntry{SettingEvent, "deleted super stream", c.VHost, c.Name, "its streams stay"})
		default:
			a.add(true, AuditEntry{a.deletionOf(c.VHost, x.Streams()...), "deleted super stream", c.VHost, c.Name, listed(finality(c.KeepMillis), streamsText(x.Streams()))})
		}
	case *CreateVHost:
		a.vhost(c.Name, SettingEvent, "created virtual host", "")
		a.permission(c.Name, c.Owner)
	case *DeleteVHost:
		var names []string
		for s := range a.before.StreamsOf(c.Name) {
			names = append(names, s.Name)
		}
		a.vhost(c.Name, DeletionEvent, "deleted virtual host", listed(finality(c.KeepMillis), streamsText(names)))
	case *UndeleteStreams:
		for _, x := range c.Streams {
			if d, ok := a.before.Deleted(x.Stream); ok {
				a.stream(x.Stream, SettingEvent, "undeleted stream", listed(
					when(c.As != "", "deleted as "+Quoted(d.Stream.Name)), when(c.Super != "", "of super stream "+Quoted(c.Super)), when(c.LiftMaxAge, "without its max-age")))
			}
		}
		for _, id := range c.Back {
			a.stream(id, SettingEvent, "returned stream", "to the undeleted super stream "+Quoted(c.Super))
		}
	case *ExpireDeleted:
		for _, x := range c.Streams {
			if d, ok := a.before.Deleted(x.Deletion.Stream); ok {
				_, kept := a.after.Deleted(x.Deletion.Stream)
				// The name of a deleted virtual host may belong to another tenant now.
				a.add(!kept, AuditEntry{DeletionEvent, "purged deleted stream", when(!d.Orphan, d.Stream.VHost), d.Stream.Name, when(d.Orphan, "of the deleted virtual host "+Quoted(d.Stream.VHost))})
			}
		}
	default:
		return false
	}
	return true
}

// scratchMillis is the age below which a stream's deletion is routine. Test suites create and delete
// thousands of streams, often as the user whose real deletions they would push out.
const scratchMillis = 10 * 60 * 1000

// deletionOf returns the event class for the deletion of streams. The deletion is routine if all of
// them were created recently. It never is for a mirror or a restored stream, which can hold old
// messages even when it is new.
func (a *auditor) deletionOf(vhost string, names ...string) EventClass {
	for _, name := range names {
		s, ok := a.before.Stream(vhost, name)
		if ok && (a.at-s.Created >= scratchMillis || s.Origin.ID != "" || s.Mirrored()) {
			return DeletionEvent
		}
	}
	return RoutineEvent
}

// auditAutoDeleted adds the auto-delete exchanges that have gone with their last binding. Those of a deleted
// virtual host need no mention.
func (a *auditor) auditAutoDeleted(body Body) {
	if _, all := body.(*DeleteVHost); all || a.after.exchanges.len() >= a.before.exchanges.len() || len(a.entries) == 0 {
		return
	}
	cause := a.entries[0]
	for _, x := range within(a.before.exchanges, cause.VHost) {
		if _, named := body.(*DeleteExchange); x.Traits.AutoDelete && !(named && x.Name == cause.Name) {
			_, stays := a.after.Exchange(x.VHost, x.Name)
			a.add(!stays, AuditEntry{RoutineEvent, "deleted exchange", x.VHost, x.Name, "it was auto-delete, and has lost its last binding"})
		}
	}
}

// auditStreams covers the commands that change streams.
func (a *auditor) auditStreams(body Body) bool {
	switch c := body.(type) {
	case *SetRetention:
		limits := c.Change.Map()
		if c.Change.Unset.MaxLengthBytes {
			limits[keyMaxLengthBytes] = Default
		}
		if c.Change.Unset.MaxAge {
			limits[keyMaxAge] = Default
		}
		a.stream(c.Incarnation, SettingEvent, "changed the limits of stream", pairsText(limits))
	case *TrimStream:
		a.trimmed(c.Stream, c.Trim)
	case *RaiseStarts:
		a.raisedStarts(c)
	case *DeleteOrphans:
		a.deletedOrphans(c)
	case *SetKafkaConfigs:
		a.kafkaConfigs(c)
	case *StartCleaning:
		a.cleaning(c)
	case *DeleteKafkaRecords:
		for _, t := range c.Topics {
			a.kafkaDeletion(c.VHost, t)
		}
	case *RecoverStreams:
		for _, x := range c.Streams {
			a.stream(x.Stream, DeletionEvent, "recovered stream", listed("from "+string(x.From), when(len(x.GivenUp) > 0, fmt.Sprint("without ", x.GivenUp)), gapsText(x.Gaps)))
		}
	case *FinishRestore:
		a.stream(c.Stream, RoutineEvent, "restored stream", "")
	case *ResumeStream:
		var detail string
		if lost := c.Stored.Damage().Accepted; len(lost) > 0 {
			detail = fmt.Sprintf("%d offsets are accepted as lost", lost.Between(0, lost.End()))
		}
		a.stream(c.Stream, SettingEvent, "resumed saving stream", detail)
	case *ChangeMirror:
		if action := mirrorActions[c.Step]; action != "" {
			class := SettingEvent
			if c.Step == MirrorAcceptGap {
				class = DeletionEvent
			}
			a.stream(c.Stream, class, action, listed(gapsText(c.Gaps), when(c.LiftMaxAge, "without its max-age")))
		}
	case *TransferLeaders:
		for _, x := range c.Transfers {
			a.stream(x.Stream, RoutineEvent, either(x.To != "", "began to move", "gave up moving")+" the leader of stream", when(x.To != "", "to "+string(x.To)))
		}
	case *PinLeader:
		a.stream(c.Stream, RoutineEvent, either(c.Node != "", "pinned", "unpinned")+" the leader of stream", when(c.Node != "", "on "+string(c.Node)))
	case *AddReplicas:
		for _, x := range c.Replicas {
			a.stream(x.Stream, RoutineEvent, "added a replica of stream", listed("on "+string(x.Node), when(x.Instead != "", "instead of "+string(x.Instead))))
		}
	case *RetireReplicas:
		for _, x := range c.Replicas {
			a.stream(x.Stream, RoutineEvent, either(x.Stay, "kept", "removed")+" a replica of stream", "on "+string(x.Node))
		}
	case *WantCopies:
		for _, x := range c.Streams {
			a.stream(x.Stream, SettingEvent, "set the number of replicas of stream", fmt.Sprint("to ", x.Wanted))
		}
	case *ActivateGroup:
		g := c.Group
		changed := differs(func(s *State) (*Group, bool) { return s.Group(g.VHost, g.Stream, g.Name) }, a)
		a.add(changed, AuditEntry{RoutineEvent, "unblocked a group of stream", g.VHost, g.Stream, "group " + Quoted(g.Name)})
	default:
		return false
	}
	return true
}

// mirrorActions has the steps that operators take. A feed, which mirrors streams from a
// source cluster, takes the others.
var mirrorActions = map[MirrorStep]string{
	MirrorResume: "resumed mirror", MirrorAcceptGap: "accepted a gap in mirror", MirrorPromote: "promoted mirror", MirrorDemote: "demoted stream",
}

func (a *auditor) auditExchanges(body Body) bool {
	switch c := body.(type) {
	case *DeclareExchange:
		_, created := addedExchange(a.before.Exchange, a.after.Exchange, c.VHost, c.Name)
		a.add(created, AuditEntry{RoutineEvent, "created exchange", c.VHost, c.Name, c.Traits.Kind()})
	case *DeleteExchange:
		_, deleted := addedExchange(a.after.Exchange, a.before.Exchange, c.VHost, c.Name)
		a.add(deleted, AuditEntry{SettingEvent, "deleted exchange", c.VHost, c.Name, ""})
	case *Bind:
		a.binding(c.VHost, c.Source, c.Binding)
	case *Unbind:
		a.binding(c.VHost, c.Source, c.Binding)
	case *UnbindPartition:
		a.binding(c.VHost, c.Name, Binding{Key: c.Key, To: c.Stream})
	case *BindPartitions:
		a.partitions(c)
	case *BindPartition:
		p := c.Partition
		a.binding(c.VHost, c.Name, Binding{Key: p.Key, To: p.Stream})
		if old, ok := a.before.SuperStream(c.VHost, c.Name); ok && old.Index(p.Stream, p.Key) >= 0 {
			now, _ := a.after.SuperStream(c.VHost, c.Name)
			order := now.Order(now.Index(p.Stream, p.Key))
			a.add(order != old.Order(old.Index(p.Stream, p.Key)),
				AuditEntry{RoutineEvent, "moved a partition of super stream", c.VHost, c.Name, fmt.Sprint(Quoted(p.Stream), " to ", order)})
		}
	default:
		return false
	}
	return true
}

func (a *auditor) auditAccess(body Body) bool {
	switch c := body.(type) {
	case *PutUser:
		a.user(c.Name)
	case *ChangeUser:
		a.user(c.Name)
	case *ChangeScramKeys:
		if c.Set != "" {
			a.user(c.Name)
		} else {
			changed := differs(func(s *State) (*User, bool) { return s.User(c.Name) }, a)
			a.add(changed, AuditEntry{AccessEvent, "deleted SCRAM keys of user", "", c.Name, string(c.Delete)})
		}
	case *DeleteUser:
		a.user(c.Name)
	case *LimitUser:
		changed := differs(func(s *State) (*User, bool) { return s.User(c.Name) }, a)
		a.add(changed, AuditEntry{AccessEvent, "changed the limits of user", "", c.Name, limitsText(c.Limits)})
	case *SetPermission:
		a.permission(c.VHost, c.User)
	case *ClearPermission:
		a.permission(c.VHost, c.User)
	case *SetTopicPermission:
		p := c.Permission
		changed := differs(func(s *State) (*TopicPermission, bool) { return s.TopicPermission(p.VHost, p.User, p.Exchange) }, a)
		a.add(changed, AuditEntry{AccessEvent, "set a topic permission of user", p.VHost, p.User,
			listed("exchange "+Quoted(p.Exchange), "write "+Quoted(p.Keys.Write), "read "+Quoted(p.Keys.Read))})
	case *ClearTopicPermissions:
		for p := range a.before.TopicPermissionsOf(c.VHost, c.User) {
			_, stays := a.after.TopicPermission(p.VHost, p.User, p.Exchange)
			a.add(!stays, AuditEntry{AccessEvent, "cleared a topic permission of user", p.VHost, p.User, "exchange " + Quoted(p.Exchange)})
		}
	default:
		return false
	}
	return true
}

// auditCluster covers virtual hosts, feeds, nodes and the bucket.
func (a *auditor) auditCluster(body Body) bool {
	switch c := body.(type) {
	case *LimitVHost:
		a.vhost(c.Name, SettingEvent, "changed the limits of virtual host", limitsText(c.Limits))
	case *UpdateVHostMetadata:
		old, _ := a.before.VHost(c.Name)
		if now, ok := a.after.VHost(c.Name); ok && now.Metadata.Protected != old.Metadata.Protected {
			a.vhost(c.Name, SettingEvent, either(now.Metadata.Protected, "protected", "unprotected")+" virtual host", "")
		} else {
			a.vhost(c.Name, SettingEvent, "described virtual host", "")
		}
	case *ChangePolicies:
		before := a.before.PoliciesOf(c.VHost)
		after := a.after.PoliciesOf(c.VHost)
		for _, p := range before {
			a.add(after.Find(p.PolicyName) == nil, AuditEntry{SettingEvent, "deleted " + p.Kind(), c.VHost, p.Name, ""})
		}
		for _, p := range after {
			if old := before.Find(p.PolicyName); old == nil || !old.Same(p) {
				a.add(true, AuditEntry{SettingEvent, "set " + p.Kind(), c.VHost, p.Name, listed("pattern "+Quoted(p.Pattern), fmt.Sprint("priority ", p.Priority), p.Definition)})
			}
		}
	case *CreateFeed: // the URLs of its source stay out, because one may hold a login
		a.feed(c.Feed.Name, "created feed", listed(
			either(c.Feed.All, "for the whole cluster", "for virtual host "+Quoted(c.Feed.VHost)), when(c.Feed.Replace, "which may rename streams")))
	case *SetFeedPassword:
		a.feed(c.Name, "changed the password of feed", "")
	case *DeleteFeed:
		a.feed(c.Name, "deleted feed", "")
	case *StepSwitch:
		a.feed(c.Feed, switchActions[c.To.Step], "")
	case *MarkNode:
		old, _ := a.before.Node(c.ID)
		if now, ok := a.after.Node(c.ID); ok && *now != *old {
			action := either(now.Leaving, "began to remove node", either(now.Draining, "drained node", "undrained node"))
			a.add(true, AuditEntry{SettingEvent, action, "", string(c.ID), when(old.Leaving && !now.Leaving, "its removal has ended")})
		}
	case *DrainNodes:
		for _, id := range c.IDs {
			a.auditCluster(&MarkNode{ID: id})
		}
	case *OrderBalance:
		a.add(true, AuditEntry{Class: SettingEvent, Action: "began to balance the replicas"})
	case *EndBalance:
		a.add(a.before.balancing != a.after.balancing, AuditEntry{Class: SettingEvent, Action: "stopped balancing the replicas"})
	case *ResumeBucket:
		a.add(differs(func(s *State) (*Bucket, bool) { return s.bucket, true }, a), AuditEntry{Class: SettingEvent, Action: "resumed saving to the bucket"})
	case *BeginTakeOver:
		a.add(!a.before.takingOver() && a.after.takingOver(), AuditEntry{SettingEvent, "began to take over the bucket's folder", "", c.Cluster, ""})
	case *FinishTakeOver:
		a.add(a.before.takingOver() && !a.after.takingOver(), AuditEntry{SettingEvent, "took over the bucket's folder", "", c.Cluster, ""})
	case *StopBucket:
		a.add(a.before.bucket != nil && a.after.bucket == nil, AuditEntry{DeletionEvent, "turned off saving to the bucket's folder", "", c.Cluster, ""})
	default:
		return false
	}
	return true
}

var switchActions = map[SwitchStep]string{
	SwitchDemoting: "began the switch of feed", SwitchPromoting: "decided the switch of feed",
	SwitchUndoing: "gave up the switch of feed", SwitchNone: "undid the switch of feed",
}

func (a *auditor) add(done bool, d AuditEntry) {
	if done {
		a.entries = append(a.entries, d)
	}
}

// stream adds an audit entry if the stream is new, gone or different.
func (a *auditor) stream(i chunk.Incarnation, class EventClass, action, details string) {
	if !differs(func(s *State) (*Stream, bool) { return s.Incarnation(i) }, a) {
		return
	}
	s, ok := a.after.Incarnation(i)
	if !ok {
		s, _ = a.before.Incarnation(i)
	}
	a.add(true, AuditEntry{class, action, s.VHost, s.Name, details})
}

func (a *auditor) trimmed(i chunk.Incarnation, trim Trim) {
	a.stream(i, DeletionEvent, "trimmed stream", fmt.Sprint("before offset ", trim.Before))
}

func (a *auditor) vhost(name string, class EventClass, action, details string) {
	a.add(differs(func(s *State) (*VHost, bool) { return s.VHost(name) }, a), AuditEntry{class, action, name, name, details})
}

func (a *auditor) feed(name, action, details string) {
	a.add(differs(func(s *State) (*Feed, bool) { return s.Feed(name) }, a), AuditEntry{SettingEvent, action, "", name, details})
}

func (a *auditor) binding(vhost, source string, b Binding) {
	binds := func(s *State) bool {
		x, ok := s.Exchange(vhost, source)
		return ok && x.Binds(b)
	}
	action := either(binds(a.after), "added a binding to exchange", "removed a binding from exchange")
	details := listed(either(b.ToExchange, "to exchange ", "to stream ")+Quoted(b.To), "key "+Quoted(b.Key))
	a.add(binds(a.before) != binds(a.after), AuditEntry{RoutineEvent, action, vhost, source, details})
}

// partitions names the streams if they are too many for an event each, because joined would only repeat the
// exchange's name. Nodes of 0.9 leave that to joined, and all nodes must record the same.
func (a *auditor) partitions(c *BindPartitions) {
	if len(c.Partitions) <= separateMax || a.before.Agreed() < Release010 {
		for _, p := range c.Partitions {
			a.binding(c.VHost, c.Name, Binding{Key: p.Key, To: p.Stream})
		}
		return
	}
	before, _ := a.before.SuperStream(c.VHost, c.Name)
	after, exists := a.after.SuperStream(c.VHost, c.Name)
	var added []string
	for _, p := range c.Partitions {
		if exists && before.Index(p.Stream, p.Key) < 0 && after.Index(p.Stream, p.Key) >= 0 {
			added = append(added, p.Stream)
		}
	}
	a.add(len(added) > 0, AuditEntry{RoutineEvent, "added a binding to exchange", c.VHost, c.Name, streamsText(added)})
}

func (a *auditor) user(name string) {
	old, was := a.before.User(name)
	now, is := a.after.User(name)
	if !is {
		a.add(was, AuditEntry{AccessEvent, UserDeletion, "", name, ""})
		return
	}
	tags := either(len(now.Tags) > 0, "tags "+strings.Join(now.Tags, ", "), "no tags")
	var keys []string
	for _, m := range now.Credentials().Mechanisms() {
		keys = append(keys, string(m)+" keys")
	}
	a.add(!was, AuditEntry{AccessEvent, "created user", "", name, strings.Join(append([]string{tags}, keys...), "; ")})
	a.add(was && old.Hash != now.Hash, AuditEntry{AccessEvent, either(now.Hash != "", "changed", "removed") + " the password of user", "", name, strings.Join(keys, "; ")})
	a.add(was && !slices.Equal(old.Tags, now.Tags), AuditEntry{AccessEvent, "changed the tags of user", "", name, tags})
}

func (a *auditor) permission(vhost, user string) {
	if !differs(func(s *State) (*Permission, bool) { return s.Permission(vhost, user) }, a) {
		return
	}
	now, ok := a.after.Permission(vhost, user)
	if !ok {
		a.add(true, AuditEntry{AccessEvent, "cleared the permission of user", vhost, user, ""})
		return
	}
	p := now.AsWritten()
	patterns := []string{"configure " + Quoted(p.Configure), "write " + Quoted(p.Write), "read " + Quoted(p.Read)}
	if now.Groups != "" {
		patterns = append(patterns, "groups "+Quoted(string(now.Groups)))
	}
	a.add(true, AuditEntry{AccessEvent, "set the permission of user", vhost, user, listed(patterns...)})
}

// differs reports whether something is new, gone or different. It compares what a snapshot would
// hold, so a node that has started from one decides like the others.
func differs[T any](find func(*State) (*T, bool), a *auditor) bool {
	old, _ := find(a.before)
	now, _ := find(a.after)
	if old == now || old == nil || now == nil {
		return old != now
	}
	was, _ := json.Marshal(old) // every part of a snapshot encodes
	is, _ := json.Marshal(now)
	return !bytes.Equal(was, is)
}

// addedExchange returns the exchange that the second look-up finds, and whether the first finds none.
func addedExchange(first, second func(vhost, name string) (*Exchange, bool), vhost, name string) (*Exchange, bool) {
	_, was := first(vhost, name)
	x, is := second(vhost, name)
	return x, is && !was
}

// separateMax is how many audit entries of one command get an event each.
const separateMax = 20

// joined keeps one command for thousands of streams from flooding the audit log. It leaves one entry for
// each virtual host and action, which names the others as far as they fit.
func joined(entries []AuditEntry) (list []AuditEntry) {
	if len(entries) <= separateMax {
		return entries
	}
	first := map[string]int{}
	others := map[int][]string{} // by index in list
	for _, d := range entries {
		k := key(d.VHost, string(d.Class), d.Action)
		if i, seen := first[k]; seen {
			others[i] = append(others[i], d.Name)
			list[i].Details = when(list[i].Details == d.Details, d.Details)
		} else {
			first[k] = len(list)
			list = append(list, d)
		}
	}
	for i, d := range list {
		if names := others[i]; len(names) > 0 {
			list[i].Details = listed(d.Details, fmt.Sprintf("and %d more: %s", len(names), namesText(names)))
		}
	}
	return list
}

func streamsText(names []string) string {
	return when(len(names) > 0, fmt.Sprintf("with %d %s: %s", len(names), either(len(names) == 1, "stream", "streams"), namesText(names)))
}

// namesText leaves out the names that can't fit into the details.
func namesText(names []string) string {
	return Quoted(strings.Join(names[:min(len(names), detailsBytesMax)], "”, “"))
}

func pairsText(values map[string]string) string {
	var parts []string
	for _, k := range slices.Sorted(maps.Keys(values)) {
		parts = append(parts, k+" "+either(values[k] != "", values[k], "none"))
	}
	return listed(parts...)
}

func limitsText(limits []Limit) string {
	values := map[string]string{}
	for _, l := range limits {
		values[l.Name] = when(l.Most >= 0, fmt.Sprint(l.Most))
	}
	return pairsText(values)
}

func gapsText(gaps *chunk.Holes) string {
	if gaps == nil || len(*gaps) == 0 {
		return ""
	}
	return fmt.Sprint("with a hole up to offset ", gaps.End())
}

func finality(keepMillis int64) string { return when(keepMillis <= 0, "for good") }

// listed joins the parts that are not empty.
func listed(parts ...string) string {
	return strings.Join(slices.DeleteFunc(parts, func(p string) bool { return p == "" }), ", ")
}

func when(condition bool, text string) string { return either(condition, text, "") }

func either(condition bool, yes, no string) string {
	if condition {
		return yes
	}
	return no
}
