// The choice of a step's or target's function, which can be deployed without leaving the form.

import type { JSX } from 'preact'
import { useState } from 'preact/hooks'
import { ask, get, own, type Fn } from './api.ts'
import { Problem, useAnswer, useChange, useEvery } from './parts.tsx'
import { choices, Input, Picker } from './pipeline-inputs.tsx'
import { refreshMS } from './pipeline-parts.tsx'
import { formTexts } from './texts-form.ts'
import { texts } from './texts.ts'

const listFunctions = async (signal?: AbortSignal): Promise<string[]> =>
  (await get<Fn[]>(`${own}/functions`, signal)).map((f) => f.name)

/** FunctionPicker refreshes its list until there is a choice, because a reload would discard the form's answers. */
export function FunctionPicker({ value, set }: { value: string; set: (name: string) => void }): JSX.Element {
  const t = texts.value.pipeline
  const { answer: names, error, again } = useAnswer(listFunctions, 'functions')
  useEvery(refreshMS, () => value || again())
  return (
    <>
      {error && <Problem text={error.message} />}
      <Picker label={t.targetFields.function} value={value} set={set} options={choices(t.choose, names)} required />
      {!value && names && <Deployment open={!names.length} done={set} />}
    </>
  )
}

function Deployment({ open, done }: { open: boolean; done: (name: string) => void }): JSX.Element {
  const t = formTexts.value.deploy
  const [name, setName] = useState('')
  const [command, setCommand] = useState('')
  const [outcome, setOutcome] = useState<{ busy?: boolean; error?: string; deployed?: string }>({})
  // An effect has the form's present answers, which can change during the request.
  useChange(outcome.deployed, () => outcome.deployed && done(outcome.deployed))
  const deploy = async (): Promise<typeof outcome> => {
    // The same request would replace the version that other pipelines run.
    if ((await listFunctions()).includes(name)) return { error: t.exists(name) }
    const body = { settings: { 'function.command': command }, scale: { auto: true } }
    await ask('PUT', `${own}/functions/${encodeURIComponent(name)}`, body)
    return { deployed: name }
  }
  const start = (): void => {
    setOutcome({ busy: true })
    deploy().then(setOutcome, (error: Error) => setOutcome({ error: error.message }))
  }
  return (
    <details class="own" open={open}>
      <summary>{t.title}</summary>
      <p class="soft fine">
        {t.project} <code>millrace function deploy NAME --dir . --max auto</code>
      </p>
      {outcome.error && <Problem text={outcome.error} />}
      <div class="pairs">
        <Input label={t.name} value={name} set={(text) => setName(text.trim())} />
        <Input
          label={t.command}
          hint={t.commandHint}
          value={command}
          set={setCommand}
          attributes={{ placeholder: 'python3 /srv/functions/ship.py' }}
        />
      </div>
      <button type="button" disabled={outcome.busy || !name || !command.trim()} onClick={start}>
        {t.action}
      </button>
    </details>
  )
}
