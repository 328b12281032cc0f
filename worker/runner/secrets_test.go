package runner

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/internal/config"
)

// A new password in a secret's file restarts a unit that has failed, but not one that runs.
func TestRotatedPassword(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "secret.properties")
	given := map[string]string{"password": "${file:" + file + ":password}"}
	synctest.Test(t, func(t *testing.T) {
		var attempts atomic.Int32
		rotate := func(password string) {
			if err := os.WriteFile(file, []byte("password="+password), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		expect := func(want int32, when string) {
			time.Sleep(time.Minute)
			if got := attempts.Load(); got != want {
				t.Errorf("%s: %d attempts, want %d", when, got, want)
			}
		}
		rotate("first")
		refused := make(chan error)
		go unit(new(log), 0).Run(t.Context(), func(ctx context.Context, live *Live) error {
			attempts.Add(1)
			resolved, _ := config.Resolve(given)
			live.RetryIf(config.WatchSecretFiles(given, resolved))
			live.Started()
			select {
			case err := <-refused:
				return err
			case <-ctx.Done():
				return ctx.Err()
			}
		})
		synctest.Wait()
		rotate("second")
		expect(1, "while the old connection works")
		refused <- errors.New("wrong password")
		expect(2, "after a login with the old password")
		refused <- errors.New("wrong password")
		expect(2, "after a login with the present password")
		rotate("third")
		expect(3, "after the file was corrected")
	})
}
