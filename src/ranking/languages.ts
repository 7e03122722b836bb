/** Stemmers (Snowball) and stop words of the languages that recall knows. */
import { stemmer as arabic } from '@orama/stemmers/arabic';
import { stemmer as danish } from '@orama/stemmers/danish';
import { stemmer as dutch } from '@orama/stemmers/dutch';
import { stemmer as finnish } from '@orama/stemmers/finnish';
import { stemmer as french } from '@orama/stemmers/french';
import { stemmer as german } from '@orama/stemmers/german';
import { stemmer as greek } from '@orama/stemmers/greek';
import { stemmer as hungarian } from '@orama/stemmers/hungarian';
import { stemmer as hindi } from '@orama/stemmers/indian';
import { stemmer as indonesian } from '@orama/stemmers/indonesian';
import { stemmer as italian } from '@orama/stemmers/italian';
import { stemmer as norwegian } from '@orama/stemmers/norwegian';
import { stemmer as portuguese } from '@orama/stemmers/portuguese';
import { stemmer as romanian } from '@orama/stemmers/romanian';
import { stemmer as russian } from '@orama/stemmers/russian';
import { stemmer as spanish } from '@orama/stemmers/spanish';
import { stemmer as swedish } from '@orama/stemmers/swedish';
import { stemmer as turkish } from '@orama/stemmers/turkish';
import { stemmer as ukrainian } from '@orama/stemmers/ukrainian';
import { stopwords as arabicStops } from '@orama/stopwords/arabic';
import { stopwords as danishStops } from '@orama/stopwords/danish';
import { stopwords as dutchStops } from '@orama/stopwords/dutch';
import { stopwords as englishStops } from '@orama/stopwords/english';
import { stopwords as finnishStops } from '@orama/stopwords/finnish';
import { stopwords as frenchStops } from '@orama/stopwords/french';
import { stopwords as germanStops } from '@orama/stopwords/german';
import { stopwords as greekStops } from '@orama/stopwords/greek';
import { stopwords as hungarianStops } from '@orama/stopwords/hungarian';
import { stopwords as hindiStops } from '@orama/stopwords/indian';
import { stopwords as indonesianStops } from '@orama/stopwords/indonesian';
import { stopwords as italianStops } from '@orama/stopwords/italian';
import { stopwords as japaneseStops } from '@orama/stopwords/japanese';
import { stopwords as mandarinStops } from '@orama/stopwords/mandarin';
import { stopwords as norwegianStops } from '@orama/stopwords/norwegian';
import { stopwords as portugueseStops } from '@orama/stopwords/portuguese';
import { stopwords as romanianStops } from '@orama/stopwords/romanian';
import { stopwords as russianStops } from '@orama/stopwords/russian';
import { stopwords as spanishStops } from '@orama/stopwords/spanish';
import { stopwords as swedishStops } from '@orama/stopwords/swedish';
import { stopwords as turkishStops } from '@orama/stopwords/turkish';
import { stopwords as ukrainianStops } from '@orama/stopwords/ukrainian';
import { stem as english } from 'porter2';

export interface Language {
  /** Takes a word in lower case. */
  readonly stem: (word: string) => string;
  readonly stops: ReadonlySet<string>;
}

/** Some lists have long words with a meaning, such as "trabajo". */
const STOP_LETTERS_MAX = 6;

function language(stem: Language['stem'], stops: readonly string[]): Language {
  return { stem, stops: new Set(stops.filter(({ length }) => length <= STOP_LETTERS_MAX)) };
}

export const ENGLISH: Language = {
  stem: english,
  stops: new Set(['a', ...englishStops]),
};

/** Further languages in Latin letters. A text that is not English may be in any of them. */
export const LATIN: readonly Language[] = [
  language(danish, danishStops),
  language(dutch, dutchStops),
  language(finnish, finnishStops),
  language(french, frenchStops),
  language(german, germanStops),
  language(hungarian, hungarianStops),
  language(indonesian, indonesianStops),
  language(italian, italianStops),
  language(norwegian, norwegianStops),
  language(portuguese, portugueseStops),
  language(romanian, romanianStops),
  language(spanish, spanishStops),
  language(swedish, swedishStops),
  language(turkish, turkishStops),
];

/** The first letter of an Indonesian root, by the sound that replaces it: "tulis", "menulis". */
const REPLACED: Readonly<Record<string, string>> = { ng: 'k', ny: 's', n: 't', m: 'p' };
const NASAL_PREFIX = /^[mp]e(ng|ny|n|m)(?=[aeiou])/;
/** Endings of verbs, which the Turkish stemmer leaves, and its rest of a possessive. */
const TURKISH_REST = /(?<=..)(?:m[ae]k|[iuü]yor.*|y?[ae]c[ae][kğ]|[dt][iuü]|(?<=..[aeiuü])s)$/;

/**
 * The possible roots of a Turkish or Indonesian word. Their stemmers have no dictionary and also
 * shorten roots, so two forms often share only one of these.
 */
export function basesOf(word: string): string[] {
  const [prefix = '', nasal = ''] = NASAL_PREFIX.exec(word) ?? [];
  const rest = word.slice(prefix.length);
  const forms = prefix === '' ? [word] : [word, nasal + rest, REPLACED[nasal] + rest];
  // Texts are searched with i in place of ı, but the stemmer needs ı for many suffixes.
  const stems = [turkish(word), turkish(word.replaceAll('i', 'ı')).replaceAll('ı', 'i')];
  const roots = forms.flatMap((form) => [form, form.replace(/an$/, ''), indonesian(form)]);
  const bare = stems.map((stem) => stem.replace(TURKISH_REST, ''));
  // The stemmer takes "lari" for a suffix and leaves nothing, which every text would have.
  const whole = [...stems, ...bare].filter(({ length }) => length > 1);
  return [word, ...whole, ...roots.filter(({ length }) => length > 3)];
}

/** Languages that their script tells from English. */
export const BY_SCRIPT: readonly (Language & { readonly script: RegExp })[] = [
  { script: /\p{sc=Arabic}/u, ...language(arabic, arabicStops) },
  { script: /\p{sc=Greek}/u, ...language(greek, greekStops) },
  { script: /\p{sc=Devanagari}/u, ...language(hindi, hindiStops) },
  { script: /\p{sc=Cyrillic}/u, ...language(russian, russianStops) },
  { script: /\p{sc=Cyrillic}/u, ...language(ukrainian, ukrainianStops) },
];

export const UNSPACED_STOPS: ReadonlySet<string> = new Set([...japaneseStops, ...mandarinStops]);

const OWN_STOPS = [...ENGLISH.stops].filter(
  (word) => word.length > 1 && !LATIN.some(({ stops }) => stops.has(word)),
);
const ENGLISH_WORD = new RegExp(`(?:^|\\s)(?:${OWN_STOPS.join('|')})[\\s.,!?']`);
const SAMPLE_LENGTH = 120;

/** Whether the start of a text in lower case has a stop word that only English has. */
export function isEnglish(text: string): boolean {
  return ENGLISH_WORD.test(text.slice(0, SAMPLE_LENGTH));
}
