package cli

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/function/bundle"
	"github.com/millrace/millrace/internal/function/codestore"
	"github.com/millrace/millrace/sdk"
)

// build builds --dir for the cluster's workers. It adds the settings that start the result, unless the user has set
// them.
func (d *deployment) build(cmd *cobra.Command, c *client, settings map[string]string) ([]byte, error) {
	workers, err := awaitWorkers(cmd, c)
	if err != nil {
		return nil, err
	}
	o := bundle.Options{Dir: d.dir, Handler: d.handler, SDKs: sdk.Files, Log: cmd.ErrOrStderr(), Reinstall: d.reinstall}
	o.Cache, o.Workers = dependencyCache(), workers
	var code bytes.Buffer
	needed, err := bundle.Build(cmd.Context(), &code, o)
	if err != nil {
		return nil, fault.New(fault.Invalid, "cannot build the folder %s: %v", d.dir, err)
	}
	for key, value := range needed {
		if _, set := settings[key]; !set {
			settings[key] = value
		}
	}
	return code.Bytes(), nil
}

// workerWait limits the wait for a first worker. A node answers requests before its own worker has connected.
const workerWait = 10 * time.Second

// awaitWorkers returns the labels of each live worker, as soon as there is one.
func awaitWorkers(cmd *cobra.Command, c *client) ([]map[string]string, error) {
	deadline := time.Now().Add(workerWait)
	for attempt := 0; time.Now().Before(deadline); attempt++ {
		cluster, err := c.api().Cluster(cmd.Context())
		if err != nil {
			return nil, err
		}
		var workers []map[string]string
		for _, n := range cluster.Nodes {
			if n.Worker && n.Alive {
				workers = append(workers, n.Labels)
			}
		}
		if len(workers) > 0 {
			return workers, nil
		}
		if attempt == 0 {
			fmt.Fprintln(cmd.ErrOrStderr(), "waiting for a worker")
		}
		time.Sleep(100 * time.Millisecond)
	}
	return nil, fault.New(fault.Unavailable, "the cluster has no live worker to build the function for: "+
		"start a node with the role worker, or see millrace cluster status")
}

// pack returns --dir as it is.
func (d *deployment) pack(cmd *cobra.Command) ([]byte, error) {
	for _, name := range []string{".venv", "venv"} {
		if _, err := os.Readlink(filepath.Join(d.dir, name, "bin/python")); err == nil {
			fmt.Fprintf(cmd.ErrOrStderr(), "The virtual environment %s is left out, because it works only on this "+
				"machine. Without --command, the deployment includes the dependencies.\n", name)
		}
	}
	var code bytes.Buffer
	if err := codestore.Pack(&code, d.dir); err != nil {
		return nil, fault.New(fault.Invalid, "%v", err)
	}
	return code.Bytes(), nil
}

// readCode reads --file. It refuses a large file before it reads it, and stops in an endless pipe.
func readCode(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	info, err := f.Stat()
	if err == nil {
		err = codestore.CheckSize(info.Size())
	}
	if err != nil {
		return nil, err
	}
	return io.ReadAll(io.LimitReader(f, codestore.MaxBlob+1<<20))
}
