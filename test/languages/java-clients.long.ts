/** openapi-generator makes clients from the OpenAPI document, with the manual's command. */
import { test } from 'node:test';
import { assertScenario, startSite } from './page.ts';

/** The manual's library, and the generator's default. */
for (const [library, option] of [
  ['native', ' --library native'],
  ['okhttp-gson', ''],
] as const) {
  const site = await startSite('java');
  const { command, run } = site;

  test(`the generated Java client with ${library} compiles, and does the main calls`, async () => {
    await run(
      'ln -s "$LIBRARIES/openapi-generator-cli.jar" .',
      command('curl'),
      `${command('java').replace(' --library native', option)} > generator.log`,
    );
    const printed = await run(
      `export CLASSPATH="classes:$LIBRARIES/${library}/target/dependency/*"`,
      `javac -encoding UTF-8 -d classes $(find java-client/src/main -name '*.java') Scenario.java ${library}/Library.java`,
      'java Scenario',
    );
    await assertScenario(site, printed);
  });
}
