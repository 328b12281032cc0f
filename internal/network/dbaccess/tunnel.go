package dbaccess

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"time"

	"golang.org/x/crypto/ssh"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/internal/network/backoff"
)

// silenceMax is how long the SSH server may take to answer a keepalive. Tests shorten it.
var silenceMax = 30 * time.Second

const (
	openTimeout = 30 * time.Second
	// closeGrace is how long the last bytes of a closed connection get to leave.
	closeGrace = 2 * time.Second
)

// tunnel is one database connection with its own SSH connection, so a blocked or dead one affects no other.
// SSH channels have no deadlines, which drivers need to detect a silent server. So the driver gets the end of a pipe.
type tunnel struct {
	net.Conn
	bastion string
	target  address
	// end closes the SSH connection, which ends all goroutines. cause returns its first argument.
	end   context.CancelCauseFunc
	cause func() error
}

// address is a host and port that only the bastion may be able to resolve.
type address string

func (address) Network() string  { return "tcp" }
func (a address) String() string { return string(a) }

var errSilent = errors.New("the SSH server does not answer keepalives")

// tunnelError returns a network error, so that callers retry it.
func tunnelError(bastion string, err error) error {
	return &net.OpError{Op: "SSH tunnel through", Addr: address(bastion), Err: errors.New(err.Error())}
}

func openTunnel(ctx context.Context, a connectors.DatabaseAccess, dial DialFunc, target string) (net.Conn, error) {
	config, err := clientConfig(a)
	if err != nil {
		return nil, err
	}
	bastion := a.SSHHost
	if _, _, err := net.SplitHostPort(bastion); err != nil {
		bastion = net.JoinHostPort(strings.Trim(bastion, "[]"), "22")
	}
	ctx, cancel := context.WithTimeout(ctx, openTimeout)
	defer cancel()
	raw, err := dial(ctx, "tcp", bastion)
	if err != nil {
		return nil, err
	}
	hangUp := func() { _ = raw.Close() }
	keep := context.AfterFunc(ctx, hangUp) // also on each early return
	conn, channels, requests, err := ssh.NewClientConn(raw, bastion, config)
	if err != nil {
		return nil, fmt.Errorf("cannot log in as %q: %w", a.SSHUser, cmp.Or(ctx.Err(), err))
	}
	client := ssh.NewClient(conn, channels, requests)
	channel, err := client.Dial("tcp", target)
	if err != nil || !keep() {
		return nil, fmt.Errorf("the SSH server cannot forward to %s: %w", target, cmp.Or(ctx.Err(), err))
	}

	life, end := context.WithCancelCause(context.WithoutCancel(ctx))
	context.AfterFunc(life, hangUp)
	near, far := net.Pipe()
	go func() {
		if _, err := io.Copy(channel, far); err != nil {
			_, _ = io.Copy(io.Discard, far) // a blocked writer would never read the server's last message
		}
		end(nil)
	}()
	go func() {
		_, _ = io.Copy(far, channel) // the driver sees the end of the pipe
		_ = far.Close()
	}()
	go keepAlive(life, client, silenceMax, end)
	return &tunnel{near, bastion, address(target), end, func() error { return context.Cause(life) }}, nil
}

func keepAlive(life context.Context, client *ssh.Client, limit time.Duration, end context.CancelCauseFunc) {
	for backoff.Sleep(life, limit/3) == nil {
		timer := time.AfterFunc(limit, func() { end(errSilent) })
		_, _, err := client.SendRequest("keepalive@openssh.com", true, nil)
		if timer.Stop(); err != nil {
			end(err)
		}
	}
}

// RemoteAddr returns the database's address. pgx dials it to cancel a query.
func (t *tunnel) RemoteAddr() net.Addr { return t.target }

func (t *tunnel) Read(b []byte) (int, error) {
	n, err := t.Conn.Read(b)
	return n, t.explain(err)
}

func (t *tunnel) Write(b []byte) (int, error) {
	n, err := t.Conn.Write(b)
	return n, t.explain(err)
}

func (t *tunnel) explain(err error) error {
	switch {
	case err != nil && errors.Is(t.cause(), errSilent):
		return tunnelError(t.bastion, errSilent)
	case errors.Is(err, io.ErrClosedPipe):
		return tunnelError(t.bastion, net.ErrClosed)
	}
	return err
}

func (t *tunnel) Close() error {
	time.AfterFunc(closeGrace, func() { t.end(nil) })
	return t.Conn.Close()
}

func clientConfig(a connectors.DatabaseAccess) (*ssh.ClientConfig, error) {
	signer, err := ssh.ParsePrivateKey([]byte(a.SSHPrivateKey))
	if err != nil {
		return nil, configdef.Errorf("%s must be the content of a key file without a passphrase: %w",
			configdef.Ref(keyPrivateKey), err)
	}
	known, err := parseHostKeys(a.SSHHostKeys)
	if err != nil {
		return nil, err
	}
	config := &ssh.ClientConfig{User: a.SSHUser, Auth: []ssh.AuthMethod{ssh.PublicKeys(signer)}}
	for _, key := range known { // otherwise the server may present another of its keys
		if key.Type() == ssh.KeyAlgoRSA {
			config.HostKeyAlgorithms = append(config.HostKeyAlgorithms, ssh.KeyAlgoRSASHA512, ssh.KeyAlgoRSASHA256)
		} else {
			config.HostKeyAlgorithms = append(config.HostKeyAlgorithms, key.Type())
		}
	}
	config.HostKeyCallback = func(_ string, _ net.Addr, shown ssh.PublicKey) error {
		if slices.ContainsFunc(known, func(key ssh.PublicKey) bool { return bytes.Equal(key.Marshal(), shown.Marshal()) }) {
			return nil
		}
		return configdef.Errorf("the server's key %s is not in %s; ask its administrator whether the key has changed",
			ssh.FingerprintSHA256(shown), configdef.Ref(keyHostKey))
	}
	return config, nil
}

func parseHostKeys(text string) (keys []ssh.PublicKey, err error) {
	for _, line := range strings.FieldsFunc(text, func(r rune) bool { return r == ',' || r == '\n' }) {
		key, _, _, _, err := ssh.ParseAuthorizedKey([]byte(line))
		if err != nil {
			return nil, errors.New("the value must be a public key such as ssh-ed25519 AAAAC3Nza…, not its fingerprint")
		}
		keys = append(keys, key)
	}
	return keys, nil
}
