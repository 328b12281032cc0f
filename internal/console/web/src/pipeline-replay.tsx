// Sends a target of events its changes again, after a dry run has described the effect.

import type { JSX } from 'preact'
import { useState } from 'preact/hooks'
import { pipelinePath } from './api-pipelines.ts'
import type { Replay, Status } from './api-status.ts'
import { ask, Failure } from './api.ts'
import { me } from './live.ts'
import { attempt, number, question } from './parts.tsx'
import { Input } from './pipeline-inputs.tsx'
import { route } from './route.ts'
import { language, texts } from './texts.ts'

const sinceOf = (replay: Replay): string => new Date(replay.since_unix_ms).toLocaleString(language.value)

/** startReplay begins at the time that the dry run has shown. An age would have moved since. */
async function startReplay(name: string, plan: Replay, acrossEdits: boolean): Promise<Replay> {
  try {
    return await ask<Replay>('POST', pipelinePath(name, '/replay'), {
      target: plan.target,
      since: new Date(plan.since_unix_ms).toISOString(),
      partial: Boolean(plan.gap),
      across_edits: acrossEdits,
    })
  } catch (error) {
    // The leader may have stored the replay before its response was lost.
    const uncertain = error instanceof Failure && (error.status === 0 || error.status >= 500)
    throw uncertain ? new Error(`${texts.value.pipeline.replay.uncertain} ${error.message}`) : error
  }
}

export function Replays({ status }: { status: Status }): JSX.Element {
  const t = texts.value.pipeline.replay
  const targets = status.actions.replay
  return (
    <>
      <p>{t.text}</p>
      {me.value.role === 'admin' && targets && <ReplayForm key={targets.join()} name={status.name} targets={targets} />}
      {status.replays?.map((replay) => (
        <p key={replay.target} class="notice">
          {t.running(replay.target, sinceOf(replay))}
        </p>
      ))}
    </>
  )
}

function ReplayForm({ name, targets }: { name: string; targets: string[] }): JSX.Element {
  const t = texts.value.pipeline.replay
  const [target, setTarget] = useState(targets[0])
  const [since, setSince] = useState('')
  const [acrossEdits, setAcrossEdits] = useState(false)
  const [busy, setBusy] = useState(false)
  const [started, setStarted] = useState<Replay>()
  const preview = async (): Promise<void> => {
    const { visit } = route.peek()
    const request = { target, since: since.trim(), across_edits: acrossEdits, dry_run: true }
    const plan = await ask<Replay>('POST', pipelinePath(name, '/replay'), request)
    if (route.peek().visit !== visit) return
    question.value = {
      title: t.title(plan.target),
      text: t.effect(sinceOf(plan), number(plan.records)),
      detail: (
        <div lang="en">
          {plan.gap && <p class="notice">{plan.gap}</p>}
          {plan.notes?.map((note) => (
            <p key={note}>{note}</p>
          ))}
        </div>
      ),
      action: plan.gap ? t.startPartial : t.start,
      danger: true,
      run: () => startReplay(name, plan, acrossEdits).then(setStarted),
    }
  }
  const submit = (e: Event): void => {
    e.preventDefault()
    setStarted(undefined)
    setBusy(true)
    void attempt(preview).then(() => setBusy(false))
  }
  return (
    <form class="replay" onSubmit={submit}>
      <div class="pairs">
        <div class="field">
          <label for="replay-target">{texts.value.pipeline.target}</label>
          <select id="replay-target" value={target} onChange={(e) => setTarget(e.currentTarget.value)}>
            {targets.map((x) => (
              <option key={x}>{x}</option>
            ))}
          </select>
        </div>
        <Input label={t.since} hint={t.sinceHint} value={since} set={setSince} attributes={{ required: true }} />
      </div>
      <label>
        <input type="checkbox" checked={acrossEdits} onChange={(e) => setAcrossEdits(e.currentTarget.checked)} />{' '}
        {t.acrossEdits}
      </label>
      <div class="actions">
        <button class="primary" disabled={busy}>
          {t.preview}
        </button>
        <span role="status">{started && t.started(started.target, sinceOf(started))}</span>
      </div>
    </form>
  )
}
