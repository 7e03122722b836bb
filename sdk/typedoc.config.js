/** Makes reference.md from the types and comments of the client. test/sdk/reference.long.ts runs it. */
import { ReflectionKind } from 'typedoc';
import { MarkdownTheme, MarkdownThemeContext } from 'typedoc-plugin-markdown';

/** Methods that languages and loggers call. */
const NOT_CALLED_BY_USERS = /^(\[|toJSON$|constructor$)/;

/** Shows the signatures of a method together. Types of results stand there, too. */
class Context extends MarkdownThemeContext {
  constructor(...page) {
    super(...page);
    const { partials } = this;
    const withComment = (code, { comment }) => (comment ? `${code}\n\n${partials.comment(comment)}` : code);
    partials.signatureReturns = () => '';
    partials.signatures = ({ signatures }) => withComment(signatures.map((signature) => partials.signatureTitle(signature)).join('').replaceAll('\n``````ts', ''), signatures[0]);
    partials.accessor = ({ getSignature }) => withComment(partials.signatureTitle(getSignature, { accessor: 'get' }), getSignature);
    partials.declaration = (model) => withComment(partials.declarationTitle(model), model);
  }
}

class Theme extends MarkdownTheme {
  getRenderContext(page) {
    return new Context(this, page, this.application.options);
  }
}

/** Turns the tables of properties into lists, without anchors, empty cells and rules. */
function condense(page) {
  const described = new Set();
  return page
    .replace(/^\| (Property|-+) \|.*\n|^\*\*\*\n\n|<a id="property-[^>]*><\/a> /gm, '')
    .replace(/^\| (`\S+`) \| (?:\\\| )?(.*?)(?: \| (.*))? \|\n/gm, (_row, name, type, text = '-') => {
      const code = type.includes('](') ? type : `\`${type.replace(/[`\\]/g, '')}\``;
      if (!name.includes('.')) return `- ${name}: ${code}${text === '-' ? '' : `. ${text}`}\n`;
      // The type of the outer property shows this one already.
      if (text === '-' || described.has(text)) return '';
      described.add(text);
      return `- ${name}: ${text}\n`;
    })
    // Properties that follow methods need a heading.
    .replace(/^### (?:(?!^#)[^])*?(?=^- `)/gm, '$&### Properties\n\n');
}

function load(app) {
  app.renderer.on('endPage', (page) => (page.contents = condense(page.contents)));
  app.renderer.defineTheme('reference', Theme);
  app.converter.on('resolveBegin', ({ project }) => {
    for (const reflection of project.getReflectionsByKind(ReflectionKind.All)) {
      // Parameters that are taken apart have no name of their own.
      if (reflection.name === '__namedParameters') reflection.name = 'options';
      if (NOT_CALLED_BY_USERS.test(reflection.name) || reflection.comment?.hasModifier('@inline')) project.removeReflection(reflection);
    }
  });
  // After TypeDoc has made groups and hierarchies.
  const priority = -1000;
  app.converter.on('resolveEnd', ({ project }) => {
    for (const reflection of project.getReflectionsByKind(ReflectionKind.ClassOrInterface)) {
      for (const group of reflection.groups ?? []) group.title = 'none';
      // The tables list inherited fields.
      for (const field of ['typeHierarchy', 'indexSignatures', 'implementedTypes']) delete reflection[field];
    }
  }, priority);
}

export default {
  name: 'JavaScript client reference',
  entryPoints: ['src/index.ts'],
  tsconfig: 'tsconfig.typedoc.json',
  skipErrorChecking: true,
  plugin: ['typedoc-plugin-markdown', load],
  theme: 'reference',
  outputs: [{ name: 'markdown', path: '.' }],
  outputFileStrategy: 'modules',
  entryFileName: 'reference',
  cleanOutputDir: false,
  logLevel: 'Warn',
  readme: 'none',
  excludeExternals: true,
  // The default drops `@inline`, which `load` looks for.
  excludeTags: [],
  sort: ['source-order'],
  groupOrder: ['Functions', 'Interfaces', 'Classes', 'Type Aliases', 'Properties', 'Accessors', 'Methods'],
  disableSources: true,
  hidePageHeader: true,
  hideGroupHeadings: true,
  useCodeBlocks: true,
  expandObjects: true,
  expandParameters: true,
  parametersFormat: 'none',
  interfacePropertiesFormat: 'table',
  classPropertiesFormat: 'table',
  tableColumnSettings: { hideDefaults: true, hideInherited: true, hideModifiers: true, hideOverrides: true },
};
