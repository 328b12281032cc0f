// The chosen language and its texts.

import { computed, signal } from '@preact/signals'
import { en } from './texts-en.ts'
import { zh } from './texts-zh.ts'

/** storage returns undefined where the browser forbids it, as in the frame of another site. */
function storage(): Storage | undefined {
  try {
    return localStorage
  } catch {
    return undefined
  }
}

const stored = storage()?.getItem('language')
export const language = signal<'en' | 'zh'>(
  stored === 'zh' || (!stored && navigator.language.startsWith('zh')) ? 'zh' : 'en',
)
export const texts = computed(() => (language.value === 'zh' ? zh : en))

export function setLanguage(to: 'en' | 'zh'): void {
  storage()?.setItem('language', to)
  language.value = to
}
