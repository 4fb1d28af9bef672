// The contract of a topic or a queue, as its settings define it.

const DEMANDS = { id: 'must have a schema id of', payload: 'must be valid for a schema of' };

export const topicContract = (name, settings = {}) => ['key', 'value'].map(part => {
  const level = settings[`${part}.schema.validation`];
  return {
    part,
    level: level !== 'payload' && settings[`confluent.${part}.schema.validation`] === 'true' ? 'id' : level,
    subject: settings[`${part}.schema.subject`] || `${name}-${part}`,
  };
});

export const queueContract = (name, settings) =>
  [{ part: 'message', level: settings['schema-validation'], subject: settings['schema-subject'] || `${name}-value` }];

/** Shows the result of one of the functions above, unless nothing is checked. */
export const ContractNote = {
  props: ['contract'],
  computed: { terms() { return this.contract.map(term => ({ ...term, demand: DEMANDS[term.level] })).filter(term => term.demand); } },
  template: `
    <p v-if="terms.length">
      <span class="badge info">Contract</span>
      <span v-for="term in terms"> Each {{ term.part }} {{ term.demand }} <a :href="link('schemas', term.subject)">{{ term.subject }}</a>.</span>
    </p>`,
};
