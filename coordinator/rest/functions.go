package rest

import (
	"io"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/function/codestore"
)

// uploadTime bounds an upload, which other requests' limits would cut off on a slow line.
const uploadTime = 10 * time.Minute

// functionRoutes are those of functions that are deployed.
func functionRoutes() []route {
	const get, put, post, del = http.MethodGet, http.MethodPut, http.MethodPost, http.MethodDelete
	ok := func(body any) map[int]any { return map[int]any{http.StatusOK: body} }
	none := func(status int) map[int]any { return map[int]any{status: nil} }
	const at, code = api.Prefix + "/functions", api.Prefix + "/code/{digest}"
	return []route{
		{method: get, path: at, handle: functions, about: "Deployed functions.", out: ok([]api.Function{})},
		{method: get, path: at + "/{function}", handle: getFunction, about: "A function: its versions, the connectors that use it, and the version that runs in each task.", out: ok(api.Function{})},
		{
			method: put, path: at + "/{function}", handle: deploy, in: api.DeployFunction{}, out: ok(api.Function{}),
			about: "Deploy a new version of a function. It becomes the current version in all tasks, between two batches. A version never changes; deploying the same content again is not an error.",
		},
		{method: del, path: at + "/{function}", handle: deleteFunction, about: "Delete a function that no connector uses.", out: none(http.StatusNoContent)},
		{method: put, path: at + "/{function}/scale", handle: scaleFunction, in: api.FunctionScale{}, out: ok(api.Function{}), about: "Change the number of instances in each task; fields that are left out stay unchanged."},
		{method: post, path: at + "/{function}/rollback", handle: rollback, in: api.FunctionVersion{}, out: ok(api.Function{}), about: "Make the previous version current again, or the version in the body. If there is a canary, an empty body only rolls back the canary."},
		{
			method: put, path: at + "/{function}/shadow", handle: shadow, in: api.FunctionShadow{}, out: ok(api.Function{}),
			about: "Run a version beside the current one on the same input. The cluster compares their results field by field and does not write those of the shadow.",
		},
		{
			method: del, path: at + "/{function}/shadow", handle: endShadow, about: "End the comparison with the shadow.",
			out: none(http.StatusNoContent),
		},
		{
			method: put, path: at + "/{function}/canary", handle: canary, in: api.FunctionCanary{}, out: ok(api.Function{}),
			about: "Give a version a share of the keys, by their hash, or change its share. The cluster rolls it back if too many records fail that the current version can process.",
		},
		{method: del, path: at + "/{function}/canary", handle: endCanary, about: "Roll back the canary: the current version gets all keys again.", out: none(http.StatusNoContent)},
		{method: post, path: at + "/{function}/promote", handle: promote, about: "Make the shadow or the canary the current version, if the gate allows it.", out: ok(api.Function{})},
		{method: post, path: at + "/{function}/accept", handle: accept, in: api.AcceptDifferences{}, out: ok(api.Function{}), about: "Accept differences of the shadow in some fields."},
		{method: get, path: at + "/{function}/logs", handle: functionLogs, about: "The latest log lines of a function's instances on all nodes.", out: ok(api.Logs{})},
		{
			method: get, path: at + "/{function}/history", handle: functionHistory, out: ok(api.FunctionHistory{}),
			about: "A function's calls, errors and durations of the last hour, in steps of ten seconds.",
		},
		{
			method: get, path: code, handle: codeInfo, about: "Whether the cluster has the code with this SHA-256.",
			out: ok(api.CodeInfo{}),
		},
		{
			method: get, path: code + "/content", raw: codeContent, media: octets,
			about: "The code with this SHA-256, as it was uploaded.", out: ok(""),
		},
		{
			method: put, path: code, handle: putCode, takes: octets, maxBody: codestore.MaxBlob, out: none(http.StatusNoContent),
			about: "Upload code: a tar archive or a single file, with its SHA-256 as hexadecimal text. The cluster deletes code that no function uses within an hour.",
		},
	}
}

func functions(s *Server, _ *http.Request) (int, any, error) {
	return http.StatusOK, s.opts.Herder.FunctionManager.Functions(), nil
}

func getFunction(s *Server, r *http.Request) (int, any, error) {
	f, err := s.opts.Herder.FunctionManager.Function(seg(r, 3))
	return http.StatusOK, f, err
}

func deploy(s *Server, r *http.Request) (int, any, error) {
	var in api.DeployFunction
	if err := body(r, &in); err != nil {
		return 0, nil, err
	}
	f, err := s.opts.Herder.FunctionManager.Deploy(r.Context(), seg(r, 3), in)
	return http.StatusOK, f, err
}

func deleteFunction(s *Server, r *http.Request) (int, any, error) {
	return http.StatusNoContent, nil, s.opts.Herder.FunctionManager.DeleteFunction(r.Context(), seg(r, 3))
}

func scaleFunction(s *Server, r *http.Request) (int, any, error) {
	var in api.FunctionScale
	if err := body(r, &in); err != nil {
		return 0, nil, err
	}
	f, err := s.opts.Herder.FunctionManager.Scale(r.Context(), seg(r, 3), in)
	return http.StatusOK, f, err
}

func rollback(s *Server, r *http.Request) (int, any, error) {
	var in api.FunctionVersion
	if r.ContentLength != 0 {
		if err := body(r, &in); err != nil {
			return 0, nil, err
		}
	}
	f, err := s.opts.Herder.FunctionManager.Rollback(r.Context(), seg(r, 3), in.Version)
	return http.StatusOK, f, err
}

func shadow(s *Server, r *http.Request) (int, any, error) {
	var in api.FunctionShadow
	if err := body(r, &in); err != nil {
		return 0, nil, err
	}
	f, err := s.opts.Herder.FunctionManager.Shadow(r.Context(), seg(r, 3), in)
	return http.StatusOK, f, err
}

func endShadow(s *Server, r *http.Request) (int, any, error) {
	return http.StatusNoContent, nil, s.opts.Herder.FunctionManager.EndShadow(r.Context(), seg(r, 3))
}

func canary(s *Server, r *http.Request) (int, any, error) {
	var in api.FunctionCanary
	if err := body(r, &in); err != nil {
		return 0, nil, err
	}
	f, err := s.opts.Herder.FunctionManager.Canary(r.Context(), seg(r, 3), in)
	return http.StatusOK, f, err
}

func endCanary(s *Server, r *http.Request) (int, any, error) {
	return http.StatusNoContent, nil, s.opts.Herder.FunctionManager.EndCanary(r.Context(), seg(r, 3))
}

func promote(s *Server, r *http.Request) (int, any, error) {
	f, err := s.opts.Herder.FunctionManager.Promote(r.Context(), seg(r, 3))
	return http.StatusOK, f, err
}

func accept(s *Server, r *http.Request) (int, any, error) {
	var in api.AcceptDifferences
	if err := body(r, &in); err != nil {
		return 0, nil, err
	}
	f, err := s.opts.Herder.FunctionManager.Accept(r.Context(), seg(r, 3), in.Fields)
	return http.StatusOK, f, err
}

func codeInfo(s *Server, r *http.Request) (int, any, error) {
	f, err := s.opts.Herder.FunctionManager.OpenCode(r.Context(), seg(r, 3))
	if r.Context().Err() != nil {
		return 0, nil, err
	}
	// A coordinator that does not answer may have the code. To upload it again is harmless, and lets a majority deploy.
	if err == nil {
		_ = f.Close()
	}
	return http.StatusOK, &api.CodeInfo{Digest: seg(r, 3), Stored: err == nil}, nil
}

func codeContent(s *Server, w http.ResponseWriter, r *http.Request) {
	_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(uploadTime)) // also where it is passed on
	if !s.onLeader(w, r) {
		return
	}
	f, err := s.opts.Herder.FunctionManager.OpenCode(r.Context(), seg(r, 3))
	if err != nil {
		s.failed(w, r, err)
		return
	}
	defer f.Close()
	w.Header().Set("Content-Type", octets)
	if st, err := f.Stat(); err == nil {
		w.Header().Set("Content-Length", strconv.FormatInt(st.Size(), 10))
	}
	_, _ = io.Copy(w, f) // who asked sees that it broke off: the length, and the digest
}

func putCode(s *Server, r *http.Request) (int, any, error) {
	return http.StatusNoContent, nil, s.opts.Herder.FunctionManager.PutCode(r.Context(), seg(r, 3), r.Body)
}

// functionLogs are the lines of the connectors that use a function, those that are about it.
func functionLogs(s *Server, r *http.Request) (int, any, error) {
	name := seg(r, 3)
	users, err := s.opts.Herder.FunctionManager.UsersOf(name)
	if err != nil {
		return 0, nil, err
	}
	out := &api.Logs{Name: name, Lines: []api.LogLine{}}
	for _, connector := range users {
		theirs, err := s.gather(r, connector)
		if err != nil {
			return 0, nil, err
		}
		for _, l := range theirs.Lines {
			if aboutFunction(l.Text) {
				out.Lines = append(out.Lines, l)
			}
		}
		out.Unreachable = theirs.Unreachable
	}
	inOrder(out)
	return http.StatusOK, out, nil
}

// aboutFunction reports whether the message of a line says something of the function.
func aboutFunction(text string) bool {
	_, rest, _ := strings.Cut(text, `msg="`)
	msg, _, _ := strings.Cut(rest, `"`)
	return strings.Contains(msg, "function")
}

func functionHistory(s *Server, r *http.Request) (int, any, error) {
	out, err := s.opts.Herder.LoadHistory.FunctionHistory(seg(r, 3))
	return http.StatusOK, out, err
}
