import { computed } from '@preact/signals'
import { render, type JSX } from 'preact'
import { useEffect, useErrorBoundary, useLayoutEffect, useRef } from 'preact/hooks'
import { ClusterPage } from './cluster.tsx'
import { Connector } from './connector.tsx'
import { New, NewLink } from './editor.tsx'
import { Flow, NewPipelineLink } from './flow.tsx'
import { Functions } from './functions.tsx'
import { LabPage } from './lab.tsx'
import { LettersPage } from './letters.tsx'
import { away, identified, me, overview, start } from './live.ts'
import { Dialog, Problem, trouble } from './parts.tsx'
import { NewPipeline } from './pipeline-new.tsx'
import { PipelinePage } from './pipeline-page.tsx'
import { RecordsPage } from './records.tsx'
import { route, to } from './route.ts'
import './style.css'
import './records.css'
import './pipeline.css'
import { language, setLanguage, texts } from './texts.ts'

function View(): JSX.Element {
  const [section = '', name = ''] = route.value.path
  const [error] = useErrorBoundary() as [unknown, unknown]
  if (error) return <Problem own text={texts.value.broken(String(error))} />
  // Pages differ by role, and an admin must not first be told that the login is read-only.
  if (section && !identified.value) return <p class="soft">{texts.value.loading}</p>
  switch (section) {
    case 'connectors':
      return <Connector key={name} name={name} />
    case 'pipelines':
      return name ? <PipelinePage name={name} /> : <Flow />
    case 'new-pipeline':
      return <NewPipeline />
    case 'new':
      return <New />
    case 'functions':
      return <Functions />
    case 'records':
      return <RecordsPage />
    case 'letters':
      return <LettersPage />
    case 'lab':
      return <LabPage />
    case 'cluster':
      return <ClusterPage />
    default:
      return <Flow />
  }
}

const failed = computed(
  () => [...(overview.value?.connectors.values() ?? [])].filter((c) => c.state === 'FAILED').length,
)

function App(): JSX.Element {
  const t = texts.value
  const [section = '', name = ''] = route.value.path
  const main = useRef<HTMLElement>(null)
  const titles = new Map([
    ['new-pipeline', t.pipeline.create],
    ['pipelines', name],
    ['new', t.newConnector],
    ['records', name || t.records],
    ['letters', t.letters],
    ['functions', name || t.functions],
    ['lab', t.lab],
    ['cluster', t.cluster],
    ['connectors', name],
  ])
  const title = `${failed.value ? `(${failed.value}) ` : ''}${titles.get(section) ?? t.flow} · Millrace`
  useEffect(() => {
    document.documentElement.lang = language.value
    document.title = title
  }, [title, language.value])
  // The browser does none of this for a new address behind #.
  const page = section === 'cluster' ? section : `${section} ${name}`
  useLayoutEffect(() => {
    trouble.value = ''
    if (route.value.visit === 0) return
    scrollTo(0, 0)
    main.current?.focus({ preventScroll: true })
  }, [page])
  const link = (path: string, text: string): JSX.Element => (
    <a
      href={to(path ? [path] : [])}
      aria-current={
        section === path ||
        (path === '' && ['connectors', 'pipelines'].includes(section)) ||
        (path === 'functions' && section === 'lab')
          ? 'page'
          : undefined
      }
    >
      {text}
    </a>
  )
  return (
    <>
      <header class="top">
        <a class="brand" href={to([])}>
          <img src="icon.svg" alt="" width="22" height="22" /> Millrace
        </a>
        <nav aria-label="Millrace">
          {link('', t.flow)}
          {link('records', t.records)}
          {link('letters', t.letters)}
          {link('functions', t.functions)}
          {link('cluster', t.cluster)}
          <a class="api" href="../docs">
            {t.api}
          </a>
        </nav>
        <div class="end">
          {me.value.user && <span class="soft">{me.value.user}</span>}
          <button
            class="plain"
            lang={language.value === 'en' ? 'zh' : 'en'}
            onClick={() => setLanguage(language.value === 'en' ? 'zh' : 'en')}
          >
            {t.language}
          </button>
          {me.value.role === 'admin' && section !== 'new-pipeline' && <NewPipelineLink />}
          {me.value.role === 'admin' && section !== 'new' && <NewLink />}
        </div>
      </header>
      <main ref={main} tabIndex={-1}>
        {away.value && <Problem own text={t.away} />}
        {trouble.value && (
          <div class="trouble">
            <Problem
              text={trouble.value}
              own={trouble.value === t.noAnswer}
              action={<button onClick={() => (trouble.value = '')}>{t.close}</button>}
            />
          </div>
        )}
        <View key={page} />
      </main>
      <Dialog />
    </>
  )
}

start()
render(<App />, document.body)
