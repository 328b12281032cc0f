package testkit

import (
	"errors"
	"net"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"testing"
	"time"
)

// Package returns the installation directory of openssh, vault, krb5 or keycloak, and installs it if necessary.
func Package(t testing.TB, name string) string {
	t.Helper()
	Integration(t, name)
	dir, err := script("package", name)
	if err != nil {
		missing(t, name, err)
	}
	return dir
}

// AwaitPort waits until a server listens at addr.
func AwaitPort(t testing.TB, addr string) {
	t.Helper()
	Eventually(t, time.Minute, "a server listens at "+addr, func() error {
		conn, err := net.Dial("tcp", addr)
		if err != nil {
			return err
		}
		return conn.Close()
	})
}

// Bastion starts OpenSSH on loopback, and returns the config keys for a tunnel through it. The server runs no
// commands, and forwards only to loopback.
func Bastion(t testing.TB) map[string]string {
	t.Helper()
	bin, dir, addr := filepath.Join(Package(t, "openssh"), "bin"), t.TempDir(), FreePort(t)
	newKey := func(name, kind string) (private, public string) {
		path := filepath.Join(dir, name)
		out, err := exec.Command(bin+"/ssh-keygen", "-q", "-N", "", "-t", kind, "-f", path).CombinedOutput()
		privateText, privateErr := os.ReadFile(path)
		publicText, publicErr := os.ReadFile(path + ".pub")
		if err := errors.Join(err, privateErr, publicErr); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		return string(privateText), string(publicText)
	}
	newKey("preferred", "ecdsa") // clients would choose this kind of host key
	_, hostKey := newKey("host", "ed25519")
	privateKey, _ := newKey("client", "ed25519")
	me, err := user.Current()
	if os.Getuid() == 0 {
		me, err = user.Lookup("millrace-tunnel") // make install-test-tools creates it
	}
	// That user reads the public key.
	if err := errors.Join(err, os.Chmod(dir, 0o711), os.Chmod(filepath.Dir(dir), 0o711)); err != nil {
		missing(t, "a user for OpenSSH", err)
	}
	args := []string{"-D", "-e", "-f", os.DevNull, "-h", dir + "/preferred", "-h", dir + "/host"}
	for _, option := range []string{
		"ListenAddress=" + addr, "AuthorizedKeysFile=" + dir + "/client.pub", "AuthenticationMethods=publickey",
		"AllowUsers=" + me.Username, "AllowTcpForwarding=local", "AllowStreamLocalForwarding=no",
		"StrictModes=no", "PidFile=none", "MaxSessions=0", "PermitOpen=127.0.0.1:*", "PerSourcePenalties=no",
	} {
		args = append(args, "-o", option)
	}
	Background(t, exec.CommandContext(t.Context(), bin+"/sshd", args...))
	AwaitPort(t, addr)
	return map[string]string{
		"ssh.host": addr, "ssh.host.key": hostKey, "ssh.user": me.Username, "ssh.private.key": privateKey,
	}
}
