package herder

import (
	"maps"
	"sync"

	"github.com/millrace/millrace/coordinator/state"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/function/workload"
	"github.com/millrace/millrace/internal/telemetry/obs"
)

var metricOutsideRecords = obs.Counter("millrace_cluster_function_records_total",
	"Records that comparisons, previews and trials have sent to a deployed function.", "function", "purpose")

// FunctionScale implements pipeline.Cluster.
func (c pipelineCluster) FunctionScale(name string) map[string]string {
	return c.cluster.functionScale(name)
}

func (cv clusterView) functionScale(name string) (scale map[string]string) {
	cv.View(func(s *state.State) {
		f, _ := s.Function(name)
		scale = f.GetScale()
	})
	return scale
}

// taskLoad returns the load of a task's function or HTTP target, or nil.
func (sr *StatusReader) taskLoad(c *state.Connector, u unit) *api.FunctionLoad {
	load := workload.Of(u.s.GetProgress().GetFunctionLoad(), u.worker)
	if load == nil || u.state == "UNASSIGNED" {
		return nil
	}
	load.SuspendedTables = workload.SuspendedTables(u.s.GetProgress())
	keys, _ := workload.FunctionKeys(c.Config)
	settings := workload.Settings{Own: keys, Scale: sr.cluster.functionScale(keys[state.FunctionKey])}
	load.Cause, load.Fix = workload.Explain(*load, settings)
	return load
}

// addWork adds the load of a function's tasks, and its usage outside of them.
func (fm *FunctionManager) addWork(f *api.Function) {
	var tasks []api.TaskProgress
	for _, name := range f.Connectors {
		if p, err := fm.progress(name); err == nil {
			tasks = append(tasks, p.Tasks...)
		}
	}
	f.Load, f.UsageOutsideTasks = workload.Sum(tasks), fm.outside.of(f.Name)
}

// OutsideUsage sums the usage of deployed functions outside of tasks. It is safe for concurrent use.
type OutsideUsage struct {
	mu sync.Mutex // guards byFunction
	// byFunction has the sums by function and purpose.
	byFunction map[string]map[string]api.FunctionUsage
}

// Add counts the usage of a run. It ignores a run without a deployed function.
func (o *OutsideUsage) Add(run *api.NodeRun, purpose string, used api.FunctionUsage) {
	if run.Function == nil || used.Invocations == 0 {
		return
	}
	used.Name, used.Version = functionOfRun(run), run.Function.Version
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.byFunction == nil {
		o.byFunction = map[string]map[string]api.FunctionUsage{}
	}
	if o.byFunction[used.Name] == nil {
		o.byFunction[used.Name] = map[string]api.FunctionUsage{}
	}
	sum := o.byFunction[used.Name][purpose]
	sum.Add(used)
	o.byFunction[used.Name][purpose] = sum
}

func (o *OutsideUsage) of(function string) map[string]api.FunctionUsage {
	o.mu.Lock()
	defer o.mu.Unlock()
	return maps.Clone(o.byFunction[function])
}

func (o *OutsideUsage) forget(function string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	delete(o.byFunction, function)
}

func (o *OutsideUsage) collect(emit obs.Emit) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for function, sums := range o.byFunction {
		for purpose, sum := range sums {
			emit(metricOutsideRecords, float64(sum.RecordsIn), function, purpose)
		}
	}
}
