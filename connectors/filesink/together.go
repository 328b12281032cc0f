package filesink

import (
	"cmp"
	"context"
	"path"
	"slices"

	"golang.org/x/sync/errgroup"
)

// foldersAtOnce bounds the folders of a partition that are worked on at a time. Each file needs its
// own requests, and a stream topic has a folder for each table.
const foldersAtOnce = 16

// inFolders calls do with the index of each name, concurrently for different folders. Within a
// folder it keeps the order, and stops at an error. It returns the error of the earliest name.
func inFolders(names []string, do func(at int) error) error {
	folders := map[string][]int{}
	for at, name := range names {
		folders[path.Dir(name)] = append(folders[path.Dir(name)], at)
	}
	failures := make([]error, len(names))
	var g errgroup.Group
	g.SetLimit(foldersAtOnce)
	for _, list := range folders {
		g.Go(func() error {
			for _, at := range list {
				failures[at] = do(at)
				if failures[at] != nil {
					return failures[at]
				}
			}
			return nil
		})
	}
	_ = g.Wait() // it has only one of the failures, and maybe not the earliest
	return cmp.Or(failures...)
}

// sealAll makes closed files durable.
func (p *part) sealAll(ctx context.Context, files []*file) ([]sealed, error) {
	names, all := make([]string, len(files)), make([]sealed, len(files))
	for at, f := range files {
		names[at] = f.name
	}
	return all, inFolders(names, func(at int) (err error) {
		if err := p.ship(ctx, files[at], 0); err != nil {
			return err
		}
		all[at], err = files[at].draft.seal(ctx)
		return err
	})
}

// publishRest gives the files in p.rest their final names. Failed files stay in p.rest.
func (p *part) publishRest(ctx context.Context) error {
	names, isDone := make([]string, len(p.rest)), make([]bool, len(p.rest))
	for at, s := range p.rest {
		names[at] = s.Name
	}
	err := inFolders(names, func(at int) error {
		err := p.removed(names[at], p.t.store.publish(ctx, p.rest[at]))
		isDone[at] = err == nil
		return err
	})
	var left []sealed // p.rest may share its memory with the stored state
	for at, s := range p.rest {
		if !isDone[at] {
			left = append(left, s)
		}
	}
	p.rest = left
	return err
}

// reserve gives a file a name, unless another file in the making has it. An empty name frees it.
func (p *part) reserve(f *file, name string) bool {
	p.naming.Lock()
	defer p.naming.Unlock()
	if name != "" && slices.ContainsFunc(p.making(), func(o *file) bool { return o != f && o.final == name }) {
		return false
	}
	f.final = name
	return true
}
