package admission

import (
	"bufio"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/internal/nettest"
)

const serverAddress = "127.0.0.1:7090"

// serve starts a server that has a connection limit and a client timeout. It listens in memory.
func serve(t *testing.T, connections int, timeout time.Duration, handler http.HandlerFunc) (network *nettest.Network) {
	t.Helper()
	network = new(nettest.Network)
	l, err := network.Listen(serverAddress)
	if err != nil {
		t.Fatal(err)
	}
	g := NewHTTPGuard(connections, NewBudget(64<<20))
	g.timeout = timeout
	server := g.Server(handler, log.New(io.Discard, "", 0))
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		_ = server.Serve(g.Listen([]net.Listener{l})[0])
	}()
	t.Cleanup(func() {
		_ = server.Close()
		<-ended
		time.Sleep(time.Second) // net/http lingers for 500 ms on a connection whose request it has not read
		if held := g.memory.Held(); held != 0 {
			t.Errorf("%d bytes are held after the end", held)
		}
	})
	return network
}

func dial(t *testing.T, network *nettest.Network, request string) net.Conn {
	t.Helper()
	conn, err := network.Dial(serverAddress)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	if _, err := io.WriteString(conn, request); err != nil {
		t.Fatal(err)
	}
	return conn
}

const get = "GET / HTTP/1.1\r\nHost: localhost\r\n\r\n"

func answered(conn net.Conn) error {
	_ = conn.SetReadDeadline(time.Now().Add(10 * time.Second))
	answer, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err != nil {
		return err
	}
	_, err = io.Copy(io.Discard, answer.Body)
	return err
}

// Somebody who opens any number of connections keeps nobody out, nor whoever waits for
// a long answer.
func TestHTTPGuard_letsNewConnectionsIn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		long, begun := make(chan struct{}), make(chan struct{})
		network := serve(t, 8, time.Minute, func(w http.ResponseWriter, req *http.Request) {
			if req.URL.Path == "/long" {
				close(begun)
				<-long
			}
			_, _ = fmt.Fprintln(w, "ok")
		})
		waiting := dial(t, network, strings.Replace(get, "/", "/long", 1))
		<-begun
		for range 50 {
			dial(t, network, "POST / HTTP/1.1\r\nHost: localhost\r\nContent-Length: 100\r\n\r\n.")
			if err := answered(dial(t, network, get)); err != nil {
				t.Fatal(err)
			}
		}
		close(long)
		if err := answered(waiting); err != nil {
			t.Errorf("the long answer: %v", err)
		}
	})
}

// A client that does not send its body, or does not read, is disconnected; an answer that takes
// longer than the timeout is not.
func TestHTTPGuard_timeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const waitTimeout = 300 * time.Millisecond
		ended := make(chan error, 1)
		network := serve(t, 8, waitTimeout, func(w http.ResponseWriter, req *http.Request) {
			_, err := io.Copy(io.Discard, req.Body)
			switch req.URL.Path {
			case "/slow":
				select {
				case <-time.After(3 * waitTimeout):
				case <-req.Context().Done():
					return
				}
				_, err = fmt.Fprintln(w, "ok")
			case "/large":
				_, err = w.Write(make([]byte, 2*nettest.BufferBytes))
			}
			ended <- err
		})
		post := "POST %s HTTP/1.1\r\nHost: localhost\r\nContent-Length: 3\r\n\r\n%s"
		for _, c := range []struct {
			name, request string
			fails         bool
		}{
			{"half a body", fmt.Sprintf(post, "/", "a"), true},
			{"unread answer", strings.Replace(get, "/", "/large", 1), true},
			{"slow answer", fmt.Sprintf(post, "/slow", "abc"), false},
		} {
			begin := time.Now()
			conn := dial(t, network, c.request)
			if !c.fails {
				if err := answered(conn); err != nil {
					t.Errorf("%s: %v", c.name, err)
				}
			}
			select {
			case err := <-ended:
				if (err != nil) != c.fails || time.Since(begin) < waitTimeout {
					t.Errorf("%s: after %v: %v", c.name, time.Since(begin), err)
				}
			case <-time.After(10 * time.Second):
				t.Fatalf("%s: the node still waits", c.name)
			}
		}
	})
}

func TestHTTPGuard_waitsForALargeBodyWhileItArrives(t *testing.T) {
	for piece, arrives := range map[int]bool{64 << 10: true, 1: false} {
		synctest.Test(t, func(t *testing.T) {
			ended := make(chan error, 1)
			network := serve(t, 10, clientTimeout, func(_ http.ResponseWriter, req *http.Request) {
				_, err := io.Copy(io.Discard, req.Body)
				ended <- err
			})
			conn := dial(t, network, fmt.Sprintf("POST / HTTP/1.1\r\nHost: localhost\r\nContent-Length: %d\r\n\r\n", 5*piece))
			for range 5 {
				time.Sleep(clientTimeout * 2 / 5)
				_, _ = conn.Write(make([]byte, piece)) // the server may have given up
			}
			if err := <-ended; (err == nil) != arrives {
				t.Errorf("pieces of %d bytes give %v", piece, err)
			}
		})
	}
}
