package admin

import (
	"errors"
	"path/filepath"
	"strings"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/node/hosting"
	"github.com/millrace/millrace/replication"
	"github.com/millrace/millrace/segstore/segfile"
)

// Repair is the result of fetching damaged segments from other replicas. Each entry starts
// with the name of a node.
type Repair struct {
	Repaired []string `json:"repaired"`          // the repaired files
	Damaged  []string `json:"damaged"`           // the remaining damage
	Unknown  []string `json:"unknown,omitempty"` // why a node did not answer
}

// segmentsAPI lists, verifies and repairs the files of streams.
type segmentsAPI struct {
	local *LocalReplicas
	peers *Peers
}

func (a segmentsAPI) routes() []Route {
	return []Route{
		{"GET", streamRoute + "/segments", Tenant, atReplica, a.local.with(a.segments)},
		{"GET", streamRoute + "/segments/{file}/chunks", Tenant, atReplica, a.local.with(a.chunks)},
		{"POST", streamRoute + "/verify", Monitor, atNamed, withStream(a.verify)},
		{"POST", streamRoute + "/repair", Administrator, atNamed, withStream(a.repair)},
	}
}

func (a segmentsAPI) segments(_ *Request, replica *replication.Replica) (any, error) {
	found, err := replica.Segments()
	return describeSegments(found), err
}

func (a segmentsAPI) chunks(r *Request, replica *replication.Replica) (any, error) {
	folder, err := a.folder(r.stream, replica)
	if err != nil {
		return nil, err
	}
	return folder.Chunks(r.PathValue("file"))
}

// folder opens a replica's files up to the commit. Later chunks may be half written.
func (a segmentsAPI) folder(s *catalog.Stream, replica *replication.Replica) (StreamFolder, error) {
	commit, _ := replica.Committed()
	name := segfile.Hash(hosting.LogName(s.VHost, s.Name)) + "-" + s.Incarnation.String()
	folder, err := OpenFolder(filepath.Join(a.local.DataDir, "streams", name), s.Incarnation)
	return folder.Until(commit), err
}

// verify reads every byte of all replicas, or of the one on ?node=. A node that doesn't
// answer gets a result that is marked unknown.
func (a segmentsAPI) verify(r *Request, stream *catalog.Stream) (any, error) {
	if r.forThisReplica() {
		return a.local.with(a.verifyLocal)(r)
	}
	list := []VerifyResult{}
	for _, got := range askReplicas[[]VerifyResult](a.peers, r, stream) {
		if got.err != nil {
			got.value = []VerifyResult{{Node: got.node, Unknown: true, Problems: []string{"unknown: " + got.err.Error()}}}
		}
		list = append(list, got.value...)
	}
	return list, nil
}

func (a segmentsAPI) verifyLocal(r *Request, replica *replication.Replica) (any, error) {
	folder, err := a.folder(r.stream, replica)
	if err != nil {
		return nil, err
	}
	verdicts, err := folder.Verify(r.Context())
	if err != nil {
		return nil, err
	}
	if replica, err = a.local.find(r.stream.Incarnation); err != nil { // it may have been reopened
		return nil, err
	}
	verdicts = append(verdicts, missingFiles(replica, verdicts)...)
	for i, v := range verdicts {
		verdicts[i].Node = a.peers.self
		if len(v.Problems) > 0 && strings.HasSuffix(v.File, ".seg") {
			// The log must find the damage itself before it can be repaired.
			if _, err := replica.Check(v.File); err != nil {
				r.log.Warn("can't check a file that looks damaged", "file", v.File, "error", err)
			}
		}
	}
	return verdicts, nil
}

// missingFiles returns a result for each segment of the log whose file is gone. StreamFolder.Verify
// leaves these out, because it can't tell them from those that retention has just deleted.
func missingFiles(replica *replication.Replica, read []VerifyResult) (list []VerifyResult) {
	seen := map[string]bool{}
	for _, v := range read {
		seen[v.File] = true
	}
	segments, _ := replica.Segments() // none while the replica restarts
	for i := range segments {
		file := segfile.SegmentFile(segments[i].Name())
		if seen[file] {
			continue
		}
		if damage, _ := replica.Check(file); damage != nil { // an error means that the log has dropped it
			list = append(list, verifyResultOf(file, nil, []error{damage}))
		}
	}
	return list
}

// repair makes all replicas, or the one on ?node=, fetch their damaged segments.
func (a segmentsAPI) repair(r *Request, stream *catalog.Stream) (any, error) {
	if r.forThisReplica() {
		return a.local.with(a.repairLocal)(r)
	}
	all := Repair{Repaired: []string{}, Damaged: []string{}}
	for _, got := range askReplicas[Repair](a.peers, r, stream) {
		all.Repaired = append(all.Repaired, got.value.Repaired...)
		all.Damaged = append(all.Damaged, got.value.Damaged...)
		switch _, refused := errors.AsType[*peerError](got.err); {
		case refused && len(stream.Replicas) == 1:
			return nil, got.err
		case refused:
			all.Damaged = append(all.Damaged, got.node+": "+got.err.Error())
		case got.err != nil:
			all.Unknown = append(all.Unknown, got.node+": "+got.err.Error())
		}
	}
	return all, nil
}

func (a segmentsAPI) repairLocal(r *Request, replica *replication.Replica) (any, error) {
	done, err := a.local.Repairer.Repair(r.Context(), replica)
	if err != nil {
		return nil, err
	}
	if len(done.Repaired) > 0 {
		r.recordOfStream(catalog.RoutineEvent, "repaired stream", "on "+a.peers.self+", files "+strings.Join(done.Repaired, ", "))
	}
	for _, list := range [][]string{done.Repaired, done.Damaged} {
		for i := range list {
			list[i] = a.peers.self + ": " + list[i]
		}
	}
	return Repair{Repaired: done.Repaired, Damaged: done.Damaged}, nil
}
