package clients

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/internal/nettest"
)

const applicationsPage = "docs/reference/kafka-applications.md"

// guideUser returns a user with exactly the permissions that the manual gives it.
func guideUser(t *testing.T, name string) platformUser {
	t.Helper()
	page, err := os.ReadFile("../../" + applicationsPage)
	harness.Must(t, err)
	command := regexp.MustCompile(`(?m)^millrace permission set ` + name + ` ((?:.*\\\n)*.*)`).FindSubmatch(page)
	if command == nil {
		t.Fatalf("%s sets no permissions for %s", applicationsPage, name)
	}
	return platformUser{name: name, permissions: strings.Fields(strings.NewReplacer("\\\n", "", "'", "").Replace(string(command[1])))}
}

// guideProperties returns the manual's block of properties in which a user logs in, fitted to the platform.
func (p *platform) guideProperties(user string) string {
	p.t.Helper()
	page, err := os.ReadFile("../../" + applicationsPage)
	harness.Must(p.t, err)
	for _, block := range regexp.MustCompile("(?s)```properties\n(.*?)```").FindAllStringSubmatch(string(page), -1) {
		if strings.Contains(block[1], fmt.Sprintf("username=%q", user)) {
			return strings.NewReplacer(kafkaGuideAddress, p.brokers(), "PASSWORD", countingPassword).Replace(block[1])
		}
	}
	p.t.Fatalf("%s has no properties for %s", applicationsPage, user)
	return ""
}

// awaitMoved waits until a group has left the former primary, and has all its members on the new one.
func (p *platform) awaitMoved(group string, members int) {
	p.t.Helper()
	for site, want := range map[*harness.Cluster]int{p.sites.standby: 0, p.sites.primary: members} {
		client := dialAsKafkaGuest(p.t, site.KafkaAddrs())
		rig.Retry(p.t, countedWithin, func() error {
			answer, err := (&kmsg.DescribeGroupsRequest{Groups: []string{group}}).RequestWith(p.t.Context(), client.SeedBrokers()[0])
			if err != nil {
				return err
			}
			if got := answer.Groups[0]; len(got.Members) != want {
				return fmt.Errorf("the group %s has %d members at %s, want %d: %+v", group, len(got.Members), site.Nodes[0].Kafka, want, got)
			}
			return nil
		})
		client.Close()
	}
}

// A restService is a Java server that takes a file of properties, and has a REST API. Nothing restarts it unasked.
type restService struct {
	t          *testing.T
	name, addr string
	program    program
	log        *os.File
	process    *exec.Cmd // nil while it is down
}

func newRESTService(t *testing.T, name string, p program) *restService {
	s := &restService{t: t, name: name, addr: nettest.FreeAddress(t), program: p, log: createCountingLog(t, name)}
	t.Cleanup(func() {
		s.kill()
		if t.Failed() {
			t.Logf("the log of %s ends with:\n%s", name, countingLogTail(s.log))
		}
	})
	return s
}

// javaServer returns the command that runs a class with a program's libraries.
func javaServer(class string) []string {
	return slices.Concat(smallJVM, []string{"-Xmx384m", "-Dorg.slf4j.simpleLogger.showDateTime=true",
		"-Dorg.slf4j.simpleLogger.dateTimeFormat=HH:mm:ss.SSS", "-cp", ".:lib/*", class})
}

func (s *restService) start(properties string) {
	file := rig.WriteFile(s.t, "service.properties", properties+"listeners=http://"+s.addr+"\n")
	process := exec.Command(s.program.command[0], slices.Concat(s.program.command[1:], []string{file})...)
	process.Dir = s.program.dir
	process.Stdout = s.log
	process.Stderr = s.log
	harness.Must(s.t, process.Start())
	s.process = process
}

func (s *restService) kill() {
	if s.process == nil {
		return
	}
	_ = s.process.Process.Kill() // it may have ended already
	_ = s.process.Wait()         // the error only says that it was killed
	s.process = nil
}

// runningServices returns those that the test has not killed.
func runningServices(all []*restService) []*restService {
	return slices.DeleteFunc(slices.Clone(all), func(s *restService) bool { return s.process == nil })
}

// call sends and receives JSON. The body and the answer may be nil. Any status from 300 on comes with an error.
func (s *restService) call(method, path string, body, answer any) (status int, err error) {
	var sent []byte
	if body != nil {
		if sent, err = json.Marshal(body); err != nil {
			return 0, err
		}
	}
	request, err := http.NewRequestWithContext(s.t.Context(), method, "http://"+s.addr+path, bytes.NewReader(sent))
	if err != nil {
		return 0, err
	}
	request.Header.Set("Content-Type", "application/json")
	response, err := (&http.Client{Timeout: hangs}).Do(request)
	if err != nil {
		return 0, err
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	switch {
	case err != nil:
	case response.StatusCode >= http.StatusMultipleChoices:
		err = fmt.Errorf("%s answers %s %s with %s: %s", s.name, method, path, response.Status, text)
	case answer != nil:
		err = json.Unmarshal(text, answer)
	}
	return response.StatusCode, err
}

// awaitOneLeader waits until exactly one of the running services takes itself for the leader, and all can tell.
func awaitOneLeader(t *testing.T, all []*restService, leads func(*restService) (bool, error)) *restService {
	t.Helper()
	var leaders []*restService
	rig.Retry(t, countedWithin, func() error {
		leaders = nil
		for _, s := range runningServices(all) {
			is, err := leads(s)
			if err != nil {
				return err
			}
			if is {
				leaders = append(leaders, s)
			}
		}
		if len(leaders) != 1 {
			return fmt.Errorf("there are %d leaders", len(leaders))
		}
		return nil
	})
	return leaders[0]
}
