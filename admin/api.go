package admin

import (
	"bytes"
	_ "embed"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/pprof"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/millrace/millrace/cluster/catalog"
)

//go:embed openapi.yaml
var openAPI []byte

// routes is everything that the main port serves. openapi.yaml describes the
// same list; a test compares the two.
func (s *Server) routes() []route {
	return append([]route{
		{"GET", "/healthz", Anyone, here, (*Server).healthz},
		{"GET", "/readyz", Anyone, here, (*Server).readyz},
		{"GET", "/metrics", Anyone, here, (*Server).metrics},
		{"GET", "/metrics/streams", Anyone, here, (*Server).streamMetrics},
		{"GET", "/api/v1/openapi.yaml", Anyone, here, (*Server).description},
		{"GET", "/api/v1/status", Monitor, here, (*Server).status},
		{"GET", "/api/v1/streams", Tenant, here, (*Server).listStreams},
		{"POST", "/api/v1/streams", Administrator, here, (*Server).createStream},
		{"GET", "/api/v1/streams/{vhost}/{stream}", Tenant, atNamed, (*Server).describeStream},
		{"DELETE", "/api/v1/streams/{vhost}/{stream}", Administrator, here, (*Server).deleteStream},
		{"GET", "/api/v1/streams/{vhost}/{stream}/retention", Tenant, atLeader, (*Server).retention},
		{"PUT", "/api/v1/streams/{vhost}/{stream}/retention", Policymaker, here, (*Server).setRetention},
		{"POST", "/api/v1/streams/{vhost}/{stream}/retention/run", Policymaker, atLeader, (*Server).runRetention},
		{"PUT", "/api/v1/streams/{vhost}/{stream}/leader", Administrator, here, (*Server).moveLeader},
		{"GET", "/api/v1/streams/{vhost}/{stream}/segments", Tenant, atReplica, (*Server).listSegments},
		{"GET", "/api/v1/streams/{vhost}/{stream}/segments/{file}/chunks", Tenant, atReplica, (*Server).listChunks},
		{"POST", "/api/v1/streams/{vhost}/{stream}/verify", Monitor, atNamed, (*Server).verifyStream},
		{"GET", "/api/v1/streams/{vhost}/{stream}/tracking", Tenant, atLeader, (*Server).listTracking},
		{"GET", "/api/v1/streams/{vhost}/{stream}/tracking/{reference}", Tenant, atLeader, (*Server).getTracking},
		{"PUT", "/api/v1/streams/{vhost}/{stream}/tracking/{reference}", Administrator, atLeader, (*Server).setTracking},
		{"DELETE", "/api/v1/streams/{vhost}/{stream}/tracking/{reference}", Administrator, atLeader, (*Server).deleteTracking},
		{"POST", "/api/v1/streams/{vhost}/{stream}/tracking/copy", Administrator, atLeader, (*Server).copyTracking},
		{"POST", "/api/v1/streams/{vhost}/{stream}/tracking/expire", Administrator, atLeader, (*Server).expireTracking},
		{"POST", "/api/v1/streams/{vhost}/{stream}/repair", Administrator, atNamed, (*Server).repairStream},
		{"POST", "/api/v1/streams/{vhost}/{stream}/groups/activate", Administrator, here, (*Server).activateGroup},
		{"GET", "/api/v1/groups", Tenant, here, (*Server).listGroups},
		{"GET", "/api/v1/replicas", Monitor, here, (*Server).ownReplicas},
		{"GET", connectionsPath, Tenant, here, (*Server).listConnections},
		{"GET", publishersPath, Tenant, here, (*Server).listPublishers},
		{"GET", consumersPath, Tenant, here, (*Server).listConsumers},
		{"DELETE", connectionsPath + "/{name}", Tenant, here, (*Server).closeConnection},
	}, slices.Concat(s.accessRoutes(), limitRoutes(), s.clusterRoutes(), s.replicaRoutes(), profileRoutes(), pageRoutes())...)
}

func (s *Server) description(w http.ResponseWriter, _ *http.Request) error {
	w.Header().Set("Content-Type", "application/yaml")
	_, err := w.Write(openAPI)
	return err
}

// listStreams lists the streams of one virtual host (?vhost=), or of all that the
// caller may see, ordered by virtual host and name.
func (s *Server) listStreams(w http.ResponseWriter, req *http.Request) error {
	in := s.scope(req)
	vhosts, err := in.vhosts(req)
	if err != nil {
		return err
	}
	var list []*catalog.Stream
	for _, v := range vhosts {
		for stream := range in.view.StreamsOf(v.Name) {
			list = append(list, stream)
		}
	}
	writeJSON(w, http.StatusOK, s.views(req, list))
	return nil
}

// describe joins what the catalog and the replica here know of a stream. Where
// there is none here, or it is just being opened, the figures are unknown.
func (s *Server) describe(stream *catalog.Stream) Stream {
	out := Stream{
		VHost: stream.VHost, Name: stream.Name, Incarnation: stream.Incarnation.String(),
		Created: time.UnixMilli(int64(stream.Created)).UTC(), Creator: stream.Creator,
		Arguments: stream.Arguments.Map(), Leader: string(stream.Leader.Node), Epoch: uint64(stream.Epoch),
		Replicas: []string{},
	}
	for _, r := range stream.Replicas {
		out.Replicas = append(out.Replicas, string(r.Node))
	}
	figures, err := s.replicas.Figures(stream.Incarnation)
	switch {
	case err == nil:
		out.Figures, out.FiguresOf = figures, s.self()
	case out.Leader == "":
		out.Unknown = ErrNotLed.Error()
	default:
		out.Unknown = err.Error()
	}
	return out
}

func (s *Server) createStream(w http.ResponseWriter, req *http.Request) error {
	var body CreateStream
	if err := readJSON(w, req, &body); err != nil {
		return err
	}
	if body.VHost == "" {
		body.VHost = "/"
	}
	if err := s.metadata.CreateStream(req.Context(), caller(req), body.VHost, body.Name, body.Arguments); err != nil {
		return s.differing(err, &body)
	}
	stream, ok := s.metadata.View().Stream(body.VHost, body.Name)
	if !ok { // deleted again by somebody else
		return fmt.Errorf("%w: %q", catalog.ErrStreamMissing, body.Name)
	}
	s.log.Info("stream created", "stream", body.Name, "vhost", body.VHost, "by", caller(req))
	writeJSON(w, http.StatusCreated, s.describe(stream))
	return nil
}

func (s *Server) describeStream(w http.ResponseWriter, req *http.Request) error {
	stream, err := s.stream(req)
	if err != nil {
		return err
	}
	st := s.describe(stream)
	if !byItself(req) {
		st = s.view(req, stream)
	}
	writeJSON(w, http.StatusOK, st)
	return nil
}

func (s *Server) deleteStream(w http.ResponseWriter, req *http.Request) error {
	stream, err := s.stream(req)
	if err != nil {
		return err
	}
	if err := s.metadata.DeleteStream(req.Context(), stream.VHost, stream.Name); err != nil {
		return err
	}
	s.log.Info("stream deleted", "stream", stream.Name, "vhost", stream.VHost, "by", caller(req))
	w.WriteHeader(http.StatusNoContent)
	return nil
}

func (s *Server) listSegments(w http.ResponseWriter, req *http.Request) error {
	stream, err := s.stream(req)
	if err != nil {
		return err
	}
	list, err := s.replicas.Segments(stream.Incarnation)
	if err != nil {
		return err
	}
	writeJSON(w, http.StatusOK, list)
	return nil
}

func (s *Server) listChunks(w http.ResponseWriter, req *http.Request) error {
	stream, err := s.stream(req)
	if err != nil {
		return err
	}
	list, err := s.replicas.Chunks(stream.Incarnation, pathName(req, "file"))
	if err != nil {
		return err
	}
	writeJSON(w, http.StatusOK, list)
	return nil
}

// stream finds the stream that the path names.
func (s *Server) stream(req *http.Request) (*catalog.Stream, error) {
	vhost, name := pathName(req, "vhost"), pathName(req, "stream")
	in := s.scope(req)
	if _, err := in.vhost(vhost); err != nil {
		return nil, err
	}
	stream, ok := in.view.Stream(vhost, name)
	if !ok {
		return nil, fmt.Errorf("%w: %q in %q", catalog.ErrStreamMissing, name, vhost)
	}
	return stream, nil
}

// bodyMax bounds what a call may send; the largest is a stream's arguments.
const bodyMax = 64 << 10

func readJSON(w http.ResponseWriter, req *http.Request, into any) error {
	return readBody(w, req, into, (*json.Decoder).DisallowUnknownFields)
}

// readBody refuses what is not UTF-8: the decoder would put U+FFFD in its place, and
// the call be about another name.
func readBody(w http.ResponseWriter, req *http.Request, into any, options ...func(*json.Decoder)) error {
	text, err := io.ReadAll(http.MaxBytesReader(w, req.Body, bodyMax))
	if err == nil && !utf8.Valid(text) {
		err = errors.New("it is not UTF-8")
	}
	if err == nil {
		dec := json.NewDecoder(bytes.NewReader(text))
		for _, set := range options {
			set(dec)
		}
		err = dec.Decode(into)
	}
	if err != nil {
		return fmt.Errorf("%w: %w", ErrBadBody, err)
	}
	return nil
}

// profileRoutes serve the runtime's profiles.
func profileRoutes() []route {
	plain := func(h http.HandlerFunc) func(*Server, http.ResponseWriter, *http.Request) error {
		return func(_ *Server, w http.ResponseWriter, req *http.Request) error { h(w, req); return nil }
	}
	return []route{
		{"GET", "/debug/pprof", Administrator, here, plain(func(w http.ResponseWriter, req *http.Request) {
			http.Redirect(w, req, "/debug/pprof/", http.StatusTemporaryRedirect) // the list's links are relative
		})},
		{"GET", "/debug/pprof/{profile...}", Administrator, here, plain(func(w http.ResponseWriter, req *http.Request) {
			switch strings.TrimPrefix(req.URL.Path, "/debug/pprof/") {
			case "profile":
				pprof.Profile(w, req)
			case "trace":
				pprof.Trace(w, req)
			default:
				pprof.Index(w, req)
			}
		})},
	}
}
