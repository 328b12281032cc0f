// The texts of a pipeline's problems, confirmations and replays, in English and Chinese.

export const actionsEn = {
  tableCount: (n: string) => `${n} ${n === '1' ? 'table' : 'tables'}`,
  copyCount: (n: string) => `${n} ${n === '1' ? 'copy' : 'copies'}`,
  showMore: 'Show more',
  shownOf: (n: string, all: string) => `${n} of ${all} shown`,
  problems: {
    details: 'Details',
    advice: 'Advice and commands',
    where: 'Where',
    editSteps: 'Change the steps',
    causeFirst: 'Correct the cause first. A suspended table then often continues without a reload.',
    resetText:
      'Correct the cause first. Millrace reads all tables again, and deletes or overwrites the rows of the copies ' +
      'that differ from the source.',
    kinds: {
      'repair-unconfirmed': 'Needs your decision',
      'comparison-differs': 'Differs',
      'comparison-overdue': 'Comparison overdue',
      'copy-differs': 'Needs a reload',
      'table-suspended': 'Suspended',
      'table-locked': 'Locked',
      'rows-parked': 'Rows suspended',
      'step-fails': 'Waits for a step',
      'contract-broken': 'No longer fits a step',
      'table-uncovered': 'Would bypass a step',
      'value-exposed': 'Would expose a protected value',
      'row-rejected': 'Row rejected',
      'connector-paused': 'Paused',
      'task-failed': 'Failed',
      'more-findings': 'List incomplete',
    } as Record<string, string>,
  },
  remedies: {
    confirm: 'Make equal',
    keep: 'Keep the rows',
    compare: 'Show the differences',
    repair: 'Repair the rows',
    reload: 'Reload',
    remove: 'Stop copying',
    reset: 'Reload all tables',
    resume: 'Start again',
    accept: 'Accept',
    'send-missed': 'Send the rows',
    'accept-missed': 'Continue without them',
  },
  accept: {
    title: (tables: string) => `Accept the change of ${tables}?`,
    text:
      'The waiting rows continue with the present steps. Values that no step masks then reach Kafka and the targets, ' +
      'and you cannot take them back. If the rows need a mask or a filter, change the steps instead.',
  },
  protect: {
    title: 'Protected columns',
    effect: 'A row waits if one of these values would leave the source unchanged.',
    add: 'Protect a column',
    table: 'Table to protect',
    hint: 'Ticking a text column adds its mask as the first step, unless a step masks it already.',
  },
  answers: {
    confirm: {
      title: 'Make the copies equal to the source?',
      text:
        'You cannot undo this, and a copy may be the only place that still has these rows. Check that the source ' +
        'and the functions are right, and that no application writes to the copies.',
    },
    keep: {
      title: 'Keep the rows that differ from the source?',
      text: 'Automatic repairs leave these rows as they are, until you reload the table. New changes still arrive.',
    },
    'send-missed': {
      title: 'Send rows in place of the missed changes?',
      text: 'The receiver gets the present rows as inserts and deletes, and may act on each. You cannot take them back.',
    },
    'accept-missed': {
      title: 'Continue without the missed changes?',
      text: 'The receiver never learns of these changes, and Millrace forgets which rows have differed.',
    },
    implied: 'This also confirms the following repairs, which wait for your decision.',
    total: (deletes: string, overwrites: string) =>
      `Rows to delete: ${deletes}. Rows to overwrite: ${overwrites}. The counts are from the last comparison.`,
    deletes: 'To delete',
    overwrites: 'To overwrite',
    inserts: 'To add',
    uncounted: 'not counted',
  },
  replay: {
    text: 'A replay sends a target its changes again, for example after a bug in the receiver.',
    since: 'Changes since',
    sinceHint: 'An age such as 30m or 2h, or a time such as 2026-01-31T12:00:00Z',
    acrossEdits: 'Across edits: also send changes from before an edit. A newer mask may not apply to them.',
    preview: 'Preview the replay',
    title: (target: string) => `Send ${target} its changes again?`,
    effect: (since: string, records: string) =>
      `The target gets its changes since ${since}, out of ${records} records in Kafka. Their side effects repeat, ` +
      'and new changes wait meanwhile. You cannot cancel a replay.',
    start: 'Start the replay',
    startPartial: 'Start at the earliest time',
    started: (target: string, since: string) => `The replay for ${target} has begun, with the changes since ${since}.`,
    running: (target: string, since: string) => `${target} is still getting its changes since ${since}.`,
    uncertain: 'The replay may have begun. Check the history on the page Cluster before you repeat it.',
  },
}

export const actionsZh: typeof actionsEn = {
  tableCount: (n) => `${n} 张表`,
  copyCount: (n) => `${n} 个副本`,
  showMore: '显示更多',
  shownOf: (n, all) => `已显示 ${n} 项，共 ${all} 项`,
  problems: {
    details: '详情',
    advice: '建议与命令',
    where: '位置',
    editSteps: '修改处理步骤',
    causeFirst: '请先排除原因。之后，挂起的表通常无需重新加载即可继续。',
    resetText: '请先排除原因。Millrace 将重新读取所有表，并删除或覆盖副本中与源不一致的行。',
    kinds: {
      'repair-unconfirmed': '等待您决定',
      'comparison-differs': '不一致',
      'comparison-overdue': '比较已逾期',
      'copy-differs': '需要重新加载',
      'table-suspended': '已挂起',
      'table-locked': '被锁定',
      'rows-parked': '有行已挂起',
      'step-fails': '等待处理步骤',
      'contract-broken': '表结构与处理步骤不再匹配',
      'table-uncovered': '将绕过处理步骤',
      'value-exposed': '将暴露受保护的值',
      'row-rejected': '有行被拒绝',
      'connector-paused': '已暂停',
      'task-failed': '失败',
      'more-findings': '列表不完整',
    },
  },
  remedies: {
    confirm: '以源为准',
    keep: '保留这些行',
    compare: '查看差异',
    repair: '修复这些行',
    reload: '重新加载',
    remove: '停止复制',
    reset: '重新加载所有表',
    resume: '重新启动',
    accept: '接受',
    'send-missed': '发送这些行',
    'accept-missed': '不补发，继续',
  },
  accept: {
    title: (tables) => `接受 ${tables} 的变化？`,
    text: '等待中的行将按现有步骤继续处理。未经脱敏的值会进入 Kafka 和目标，且无法撤回。如果这些行需要脱敏或过滤，请改为修改处理步骤。',
  },
  protect: {
    title: '受保护的列',
    effect: '如果这些列的值将原样离开源，该行会等待。',
    add: '保护一列',
    table: '要保护的表',
    hint: '勾选文本列后，会将其脱敏添加为第一个步骤；已有步骤对其脱敏时则不添加。',
  },
  answers: {
    confirm: {
      title: '使副本与源一致？',
      text: '此操作无法撤销，而这些行可能只存在于副本中。请确认源和函数均无误，且没有应用在写入副本。',
    },
    keep: {
      title: '保留与源不一致的行？',
      text: '在您重新加载该表之前，自动修复不会改动这些行。新的变更仍会同步。',
    },
    'send-missed': {
      title: '发送当前的行以代替遗漏的变更？',
      text: '接收方会以插入和删除的形式收到当前的行，并可能逐条处理。发送后无法撤回。',
    },
    'accept-missed': {
      title: '不补发遗漏的变更，直接继续？',
      text: '接收方将不会得知这些变更，Millrace 也不再记录哪些行曾不一致。',
    },
    implied: '此操作同时会确认下列等待您决定的修复。',
    total: (deletes, overwrites) => `将删除 ${deletes} 行，覆盖 ${overwrites} 行。行数来自最近一次比较。`,
    deletes: '将删除',
    overwrites: '将覆盖',
    inserts: '将新增',
    uncounted: '未统计',
  },
  replay: {
    text: '重放会把变更再次发送给目标，例如在修复接收方的缺陷之后。',
    since: '起始时间',
    sinceHint: '时长（如 30m、2h）或时间（如 2026-01-31T12:00:00Z）',
    acrossEdits: '跨越编辑（across edits）：也发送编辑之前的变更。较新的脱敏规则可能对其无效。',
    preview: '预览重放',
    title: (target) => `向 ${target} 重新发送变更？`,
    effect: (since, records) =>
      `目标将从 Kafka 的 ${records} 条记录中收到自 ${since} 起的变更。其副作用会重复发生，新的变更在此期间等待。重放无法取消。`,
    start: '开始重放',
    startPartial: '从最早可用的时间开始',
    started: (target, since) => `已开始向 ${target} 重放自 ${since} 起的变更。`,
    running: (target, since) => `${target} 仍在接收自 ${since} 起的变更。`,
    uncertain: '重放可能已经开始。重试之前，请先查看“集群”页面的历史记录。',
  },
}
