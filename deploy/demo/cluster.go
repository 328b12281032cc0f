package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/dev/testkit/fleet"
)

// cluster has three nodes. The first one runs the embedded broker, and answers the demo's requests.
type cluster struct {
	*fleet.Fleet
	client fleet.Cluster
}

func startCluster(ctx context.Context, dir string) (*cluster, error) {
	bin, err := filepath.Abs("bin")
	if err != nil {
		return nil, err
	}
	// Commands run in dir, and this link keeps their paths short.
	if err := os.Symlink(bin, filepath.Join(dir, "bin")); err != nil {
		return nil, err
	}
	f := &fleet.Fleet{
		Bin: filepath.Join(bin, "millrace"), Dir: dir, Env: []string{"DB_PASSWORD=" + password},
		// Without a limit, one node of a large machine would have room for all instances.
		Args: []string{"--function-instances-max", strconv.Itoa(instancesPerNode)},
	}
	for i, args := range [][]string{{"--embedded-kafka", "127.0.0.1:0"}, nil, nil} {
		node, err := f.Add(fmt.Sprintf("node%d", i+1), args...)
		if err == nil {
			err = startNode(ctx, node)
		}
		if err != nil {
			f.Close()
			return nil, err
		}
	}
	return &cluster{f, fleet.Cluster{Client: api.NewClient(f.Nodes[0].REST)}}, nil
}

func startNode(ctx context.Context, node *fleet.Node) error {
	if err := node.Start(); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	return node.WaitReady(ctx)
}

func (c *cluster) consoleURL() string { return c.Nodes[0].REST + "/ui/" }

// runCommand prints and runs a command of millrace. Only an error contains the command's output.
func (c *cluster) runCommand(ctx context.Context, line string) error {
	say("$ millrace %s", line)
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	cmd := exec.CommandContext(ctx, c.Bin, strings.Fields(line)...)
	cmd.Dir, cmd.Env = c.Dir, append(os.Environ(), "MILLRACE_URL="+c.Nodes[0].REST)
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("millrace %s: %w\n%s", line, errors.Join(err, ctx.Err()), out)
	}
	return nil
}

// functionLoad returns the function's present work. It lists only the nodes that have instances.
func (c *cluster) functionLoad(ctx context.Context) (api.FunctionLoad, error) {
	status, err := c.client.PipelineStatus(ctx, pipelineName)
	if err != nil {
		return api.FunctionLoad{}, err
	}
	if len(status.Functions) == 0 {
		return api.FunctionLoad{}, errors.New("the pipeline's status lists no function")
	}
	load := status.Functions[0].Load
	maps.DeleteFunc(load.Instances, func(_ string, n int) bool { return n == 0 })
	return load, nil
}

func (c *cluster) awaitNoInstances(ctx context.Context) error {
	return await(ctx, "the function to scale to zero", func() error {
		load, err := c.functionLoad(ctx)
		if len(load.Instances) > 0 || load.Backlog > 0 {
			return fmt.Errorf("it reports %+v", load)
		}
		return err
	})
}

// functionUsage returns the counts that millrace function usage shows.
func (c *cluster) functionUsage(ctx context.Context) (used api.FunctionUsage, err error) {
	function, err := c.client.Function(ctx, functionName)
	if err != nil {
		return used, err
	}
	for _, name := range function.Connectors {
		progress, err := c.client.Progress(ctx, name)
		if err != nil {
			return used, err
		}
		for _, task := range progress.Tasks {
			if task.Function != nil {
				used.Add(*task.Function)
			}
		}
	}
	return used, nil
}

// chooseVictim returns the busier of the two nodes without the broker, and the tasks of all nodes.
func (c *cluster) chooseVictim(ctx context.Context) (victim *fleet.Node, tasks fleet.Placement, err error) {
	err = await(ctx, "a node with tasks", func() error {
		tasks, err = c.client.TasksByWorker(ctx)
		if err != nil {
			return err
		}
		victim = c.Nodes[1]
		if len(tasks[c.Nodes[2].ID]) > len(tasks[victim.ID]) {
			victim = c.Nodes[2]
		}
		if len(tasks[victim.ID]) == 0 || len(tasks[""]) > 0 {
			return fmt.Errorf("the tasks are on %v", tasks)
		}
		return nil
	})
	return victim, tasks, err
}

// awaitTakeover waits until count tasks run, and none of them on the dead node.
func (c *cluster) awaitTakeover(ctx context.Context, dead string, count int) error {
	return await(ctx, "the tasks of "+dead+" to move", func() error {
		tasks, err := c.client.TasksByWorker(ctx)
		if err == nil && (len(tasks[dead]) > 0 || tasks.Running() < count) {
			return fmt.Errorf("the tasks are on %v", tasks)
		}
		return err
	})
}
