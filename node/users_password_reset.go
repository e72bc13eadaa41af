package node

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"
	"unicode/utf8"

	"github.com/google/renameio/v2"
	"github.com/hashicorp/go-hclog"

	"github.com/millrace/millrace/cluster"
	"github.com/millrace/millrace/cluster/actor"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/cluster/identity"
	"github.com/millrace/millrace/cluster/password/scram"
	"github.com/millrace/millrace/internal/wait"
)

// A password is reset through two files in the data directory, because the right to write
// there is the only proof that a locked-out operator has left. The command writes a request.
// The node removes it, changes the password through the metadata, and writes an answer. After
// a crash of either side, the operator repeats the command.
const (
	resetRequestFile = "password-reset.request"
	resetAnswerFile  = "password-reset.answer"

	// The node looks for a request, and the command for its answer, at these intervals.
	resetRequestEvery = 500 * time.Millisecond
	resetAnswerEvery  = 20 * time.Millisecond
	// resetTimeout bounds the change of the metadata.
	resetTimeout = 10 * time.Second
	// resetLife is how long a request counts. An older one was left by a killed command, and
	// must not undo a later change of the password.
	resetLife = time.Minute
	// resetBytesMax is far more than a name, a hash and a message need.
	resetBytesMax = 64 << 10
)

// ErrResetUnanswered means that no node took up or answered a request to reset a password.
var ErrResetUnanswered = errors.New("no node has answered")

type resetRequest struct {
	ID   string `json:"id"`
	User string `json:"user"`
	Hash string `json:"hash"`
	// Keys renew those that the user has. They stand apart, because a node of release 0.10 would refuse them in Hash.
	Keys []scram.Keys `json:"scram,omitempty"`
}

type resetAnswer struct {
	ID       string `json:"id"`
	Error    string `json:"error,omitempty"`
	Promoted bool   `json:"promoted,omitempty"`
}

// ResetPassword has the node that runs in a data directory store a hash for a user. Of the SCRAM keys
// in the hash, it stores only those that renew the user's. If the cluster has no administrator who
// can log in, the user becomes one, and promoted is true.
func ResetPassword(ctx context.Context, dir, user, hash string) (promoted bool, err error) {
	if !utf8.ValidString(user) { // JSON would turn it into another user's name
		return false, fmt.Errorf("%w: %q", catalog.ErrUserMissing, user)
	}
	if _, err := os.Stat(filepath.Join(dir, identity.File)); err != nil {
		return false, err
	}
	// Commands take turns, because a second request would replace the first.
	turn, err := os.Open(dir)
	if err != nil {
		return false, err
	}
	defer turn.Close()
	for errors.Is(syscall.Flock(int(turn.Fd()), syscall.LOCK_EX|syscall.LOCK_NB), syscall.EWOULDBLOCK) {
		if !wait.Sleep(ctx, resetAnswerEvery) {
			return false, ErrResetUnanswered
		}
	}
	credentials := scram.Read(hash)
	request := resetRequest{ID: rand.Text(), User: user, Hash: credentials.Hash, Keys: credentials.Keys}
	if err := writeReset(dir, resetRequestFile, request); err != nil {
		return false, err
	}
	for wait.Sleep(ctx, resetAnswerEvery) {
		var answer resetAnswer
		if readReset(dir, resetAnswerFile, &answer) != nil || answer.ID != request.ID {
			continue
		}
		_ = os.Remove(filepath.Join(dir, resetAnswerFile)) // the next answer replaces it otherwise
		if answer.Error != "" {
			return false, errors.New(answer.Error)
		}
		return answer.Promoted, nil
	}
	_ = os.Remove(filepath.Join(dir, resetRequestFile)) // the node may have taken it
	return false, ErrResetUnanswered
}

// writeReset replaces one of the two files. Root gives it to the owner of the node's files.
func writeReset(dir, name string, content any) error {
	file, err := renameio.NewPendingFile(filepath.Join(dir, name), renameio.WithTempDir(dir), renameio.WithStaticPermissions(0o600))
	if err != nil {
		return err
	}
	defer func() { _ = file.Cleanup() }() // it does nothing after the file is in place
	if owner, err := nodeOwner(dir); err == nil && os.Geteuid() == 0 && owner != 0 {
		if err := file.Chown(owner, -1); err != nil {
			return err
		}
	}
	if err := json.NewEncoder(file).Encode(content); err != nil {
		return err
	}
	return file.CloseAtomicallyReplace()
}

// readReset reads one of the two files. Other users may be able to create files in the
// directory, so the file must belong to the owner of the node's files, or to root.
func readReset(dir, name string, content any) error {
	file, err := os.OpenFile(filepath.Join(dir, name), os.O_RDONLY|syscall.O_NOFOLLOW|syscall.O_NONBLOCK, 0)
	if err != nil {
		return err
	}
	defer file.Close()
	info, errInfo := file.Stat()
	owner, errOwner := nodeOwner(dir)
	switch err := errors.Join(errInfo, errOwner); {
	case err != nil:
		return err
	case !info.Mode().IsRegular() || ownerOf(info) != owner && ownerOf(info) != 0:
		return errors.New("it is not a plain file of the node's user or of root")
	case time.Since(info.ModTime()) > resetLife:
		return fmt.Errorf("it is older than %v", resetLife)
	}
	return json.NewDecoder(io.LimitReader(file, resetBytesMax)).Decode(content)
}

func nodeOwner(dir string) (int, error) {
	info, err := os.Stat(filepath.Join(dir, identity.File))
	if err != nil {
		return 0, err
	}
	return ownerOf(info), nil
}

func ownerOf(info fs.FileInfo) int { return int(info.Sys().(*syscall.Stat_t).Uid) }

// takeResetRequest reads and removes the request, so that it counts once at most.
func takeResetRequest(dir string) (request resetRequest, err error) {
	if err = readReset(dir, resetRequestFile, &request); errors.Is(err, fs.ErrNotExist) {
		return request, err
	}
	if err == nil && (request.User == "" || request.Hash == "") {
		err = errors.New("it lacks the user or the hash")
	}
	return request, errors.Join(err, os.Remove(filepath.Join(dir, resetRequestFile)))
}

// serveResets answers requests until ctx ends.
func serveResets(ctx context.Context, dir string, c *cluster.Cluster, log hclog.Logger) {
	refused := "" // a file that can't be removed is logged once
	for wait.Sleep(ctx, resetRequestEvery) {
		request, err := takeResetRequest(dir)
		if err != nil {
			if !errors.Is(err, fs.ErrNotExist) && err.Error() != refused {
				log.Warn("a request to reset a password is ignored", "file", filepath.Join(dir, resetRequestFile), "error", err)
			}
			refused = err.Error()
			continue
		}
		answer := resetAnswer{ID: request.ID}
		if answer.Promoted, err = reset(ctx, c, request); err != nil {
			answer.Error = err.Error()
		} else {
			log.Warn("a password was reset through the data directory", "user", request.User, "made_administrator", answer.Promoted)
		}
		if err := writeReset(dir, resetAnswerFile, answer); err != nil {
			log.Warn("the answer to a reset of a password could not be written", "error", err)
		}
	}
}

func reset(ctx context.Context, c *cluster.Cluster, request resetRequest) (promoted bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, resetTimeout)
	defer cancel()
	if err := c.Current(ctx); err != nil {
		return false, err
	}
	tags, err := tagsAfterReset(c.View(), request.User)
	if err != nil {
		return false, err
	}
	credentials := scram.Credentials{Hash: request.Hash}
	if user, exists := c.View().User(request.User); exists {
		had := user.Credentials().Mechanisms()
		credentials.Keys = slices.DeleteFunc(request.Keys, func(k scram.Keys) bool { return !slices.Contains(had, k.Mechanism) })
	}
	by := catalog.Actor{User: "(data directory)", Port: "file", Node: string(c.Node())}
	return tags != nil, c.ChangeUser(actor.With(ctx, by), request.User, new(credentials.Text()), tags)
}

// tagsAfterReset returns nil if the user keeps its tags. Older releases could lose their last
// administrator, and the user then becomes one.
func tagsAfterReset(view *catalog.State, name string) (*[]string, error) {
	var administrators []string
	locked := true
	for u := range view.Users() {
		if slices.Contains(u.Tags, catalog.AdministratorTag) {
			administrators = append(administrators, u.Name)
		}
		locked = locked && !u.CanAdminister()
	}
	user, ok := view.User(name)
	switch {
	case !ok:
		return nil, fmt.Errorf("%w: %q; the administrators are %.1000s", catalog.ErrUserMissing, name, fmt.Sprintf("%q", administrators))
	case !locked || slices.Contains(administrators, name):
		return nil, nil
	}
	return new(append(slices.Clone(user.Tags), catalog.AdministratorTag)), nil
}
