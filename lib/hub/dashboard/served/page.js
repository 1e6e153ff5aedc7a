// Generated from lib/hub/dashboard/page.ts by "deno task page". Do not edit it.
var MAX_TIMER_MS=2**31-1;var origin=performance.timeOrigin;function formatTime(moment){const seconds2=Number(moment/1000000000n);if(seconds2!==lastSecond){lastSecond=seconds2;lastSecondText=
formatSecond(seconds2)}return`${lastSecondText}.${digits(Number(moment%1000000000n),9)}Z`}function millisecondsOf(time){
return Date.parse(time.replace(/:60(?=\.|Z|$)/,":59"))}function timeAt(milliseconds){return formatTime(BigInt(Math.floor(
milliseconds))*1000000n)}function startOfMillisecond(milliseconds){return new Date(milliseconds).toISOString().slice(0,-1)}
var lastSecond=-1;var lastSecondText="";function formatSecond(seconds2){const days=Math.floor(seconds2/86400);const[year,
month,day]=civilDate(days);const second=seconds2-days*86400;const date=`${digits(year,4)}-${digits(month,2)}-${digits(day,
2)}`;const time=`${digits(Math.floor(second/3600),2)}:${digits(Math.floor(second/60)%60,2)}:${digits(second%60,2)}`;return`${date}\
T${time}`}function digits(number,width){return String(number).padStart(width,"0")}function civilDate(days){const shifted=days+
719468;const era=Math.floor(shifted/146097);const dayOfEra=shifted-era*146097;const yearOfEra=Math.floor((dayOfEra-Math.
floor(dayOfEra/1460)+Math.floor(dayOfEra/36524)-Math.floor(dayOfEra/146096))/365);const dayOfYear=dayOfEra-(365*yearOfEra+
Math.floor(yearOfEra/4)-Math.floor(yearOfEra/100));const monthFromMarch=Math.floor((5*dayOfYear+2)/153);const month=monthFromMarch<
10?monthFromMarch+3:monthFromMarch-9;const day=dayOfYear-Math.floor((153*monthFromMarch+2)/5)+1;return[era*400+yearOfEra+
(month<=2?1:0),month,day]}function messageOf(thrown){return thrown instanceof Error?thrown.message:String(thrown)}var REQUIRES=/^Requires (\w+) access(?: to "(.*)")?, (?:run again with the|specify the required permissions during compilation)/s;
var USES={read:"read",write:"write to",net:"use the network at",env:"read the environment variable",import:"load modules\
 from"};function missingPermission(message,directory){const[matched,kind,what]=REQUIRES.exec(message)??[];if(matched===void 0)
return void 0;if(kind==="all"){return"Deno lets no program into /dev, /proc and /sys unless it holds every permission: u\
se another directory"}return withoutPermission(kind,what,directory)}function withoutPermission(kind,what,directory){const use=USES[kind];
const remedy=`${isCompiled()?"compile":"start"} it with --allow-${kind}`;if(what===void 0||use===void 0)return`Deno does\
 not let this program do that: ${remedy}`;const scope=kind==="read"||kind==="write"?directory??what:what;const isScope=!what.
startsWith("unix:")&&/^[\w./:[\]~+-]+$/.test(scope);return`Deno does not let this program ${use} ${what}: ${remedy}${isScope?
`=${scope}`:""}`}function isCompiled(){const{Deno}=globalThis;return Deno?.build.standalone===true}var DISTRUST=/invalid peer certificate: .*$/s;
function distrustOf(message){const[said3]=DISTRUST.exec(message)??[];if(said3===void 0)return void 0;const remedy=said3.
includes("UnknownIssuer")?"; if it should be, set DENO_CERT to a file with its issuer's certificate, or DENO_TLS_CA_STOR\
E=system":"";return`its certificate is not trusted (${said3})${remedy}`}function part(id,type){const found=document.getElementById(id);if(!(found instanceof type))throw new Error(`the page has\
 no ${type.name} "${id}"`);return found}function made(name,className="",text=""){const element=document.createElement(name);
element.className=className;element.textContent=text;return element}function setText(element,text){if(element.textContent===
text)return;if(element.firstChild instanceof Text)element.firstChild.data=text;else element.textContent=text}function arrange(list4,rows){
let next=list4.firstElementChild;for(const row of rows){if(row===next)next=next.nextElementSibling;else list4.insertBefore(
row,next)}}var lastFrame=-Infinity;function beforeNextFrame(draw2,apartMs=()=>0){let isAsked=false;let drawn=-Infinity;const ask2=()=>requestAnimationFrame(
drawIn);const drawIn=frame=>{if(frame===lastFrame)return ask2();lastFrame=drawn=frame;isAsked=false;draw2()};return()=>{
if(isAsked)return;isAsked=true;const wait=drawn+apartMs()-performance.now();if(wait>0)setTimeout(ask2,wait);else ask2()}}
var SHORT=16;var END=/(?:[.:/][^]{2,12}|[^]{8})$/u;function splitName(name){const at=name.length>SHORT?name.search(END):
name.length;return[name.slice(0,at),name.slice(at)]}function setName(element,name){if(element.title===name)return;element.
title=name;if(element instanceof HTMLButtonElement)element.setAttribute("aria-label",name);const[start,end]=splitName(name);
element.classList.toggle("name",end!=="");if(end==="")setText(element,start);else element.replaceChildren(made("span","",
start),made("span","",end))}var KEYS=["ArrowDown","ArrowUp","Home","End"];function walkWithArrows(scroller4,selector,listener={}){
scroller4.addEventListener("keydown",event=>{const{key,altKey,ctrlKey,metaKey}=event;if(altKey||ctrlKey||metaKey||!KEYS.
includes(key))return;if(document.activeElement!==scroller4&&!document.activeElement?.matches(selector))return;event.preventDefault();
if(key==="Home"||key==="End")listener.jump?.(key);const buttons=[...scroller4.querySelectorAll(selector)];const at=buttons.
findIndex(button4=>button4===document.activeElement);const to=key==="Home"?0:key==="End"?buttons.length-1:key==="ArrowDo\
wn"?at+1:at-1;const next=to<0?scroller4:buttons[Math.min(to,buttons.length-1)];if(next===void 0)return;if(next!==scroller4)
listener.walk?.();next.focus()})}var grouped=new Intl.NumberFormat("en");function countText(count3){return grouped.format(count3)}function things(count3,thing){
return`${grouped.format(count3)} ${thing}${count3===1?"":"s"}`}function rateText(rate){return rate===0||rate>=100?grouped.
format(Math.round(rate)):rate.toFixed(1)}function agoText(milliseconds){const seconds2=milliseconds/1e3;if(seconds2<1.5)
return"now";if(seconds2<100)return`${Math.round(seconds2)} s`;if(seconds2<100*60)return`${Math.round(seconds2/60)} min`;
if(seconds2<48*3600)return`${Math.round(seconds2/3600)} h`;return`${grouped.format(Math.round(seconds2/86400))} d`}function sizeText(bytes){
if(bytes<1024)return things(bytes,"byte");if(bytes<1024*1024)return`${(bytes/1024).toFixed(1)} KiB`;return`${(bytes/1024/
1024).toFixed(1)} MiB`}function clockText(milliseconds,now2){const date=new Date(milliseconds);if(Number.isNaN(date.getTime()))
return"?";const day=[date.getHours(),date.getMinutes(),date.getSeconds()].map(twoDigits).join(":");if(date.toDateString()===
new Date(now2).toDateString()){return`${day}.${String(date.getMilliseconds()).padStart(3,"0")}`}return`${twoDigits(date.
getMonth()+1)}-${twoDigits(date.getDate())} ${day}`}function twoDigits(number){return String(number).padStart(2,"0")}var SECONDS=120;var HEIGHT=100;var LOWEST=3;var chart=part("chart",SVGSVGElement);var bars=part("chart-bars",SVGPathElement);
var away=part("chart-away",SVGPathElement);var scaleTop=part("scale-top",HTMLElement);var scaleMiddle=part("scale-middle",
HTMLElement);var now=part("rate-now",HTMLElement);var mean=part("rate-mean",HTMLElement);var peak=part("rate-peak",HTMLElement);
function drawChart(counts){const known=counts.filter(count3=>count3!==void 0);const highest=Math.max(0,...known);const average=known.
length===0?0:known.reduce((sum,count3)=>sum+count3,0)/known.length;const latest=counts.at(-1)??0;const top=roundUp(highest);
bars.setAttribute("d",counts.map((count3,at)=>bar(at,count3??0,top)).join(""));const first=counts.findIndex(count3=>count3!==
void 0);away.setAttribute("d",counts.map((count3,at)=>first>=0&&at>first&&count3===void 0?gap(at):"").join(""));setText(
scaleTop,countText(top));setText(scaleMiddle,top%2===0?countText(top/2):"");setText(now,countText(latest));setText(mean,
rateText(average));setText(peak,countText(highest));const label=`Events a second over the last two minutes: ${things(latest,
"event")} in the last second, ${rateText(average)} on average, ${countText(highest)} at most`;if(chart.getAttribute("ari\
a-label")!==label)chart.setAttribute("aria-label",label)}function bar(at,count3,top){if(count3===0)return"";const height=Math.
max(LOWEST,count3/top*HEIGHT);return`M${at+.1} ${HEIGHT}V${(HEIGHT-height).toFixed(1)}h0.8V${HEIGHT}Z`}function gap(at){
return`M${at} ${HEIGHT}V0h1V${HEIGHT}Z`}function roundUp(highest){for(let power=1;;power*=10){for(const step of[1,2,4,6,
8]){if(step*power>=Math.max(highest,4))return step*power}}}async function ownAccess(){return await(await fetch("access")).json()}var REST=20;var HIDDEN_MS=2e3;var Poll=class{#ask;#timer;#isActive=false;constructor(ask2){this.#ask=ask2}begin(){if(this.#isActive)
return;this.#isActive=true;this.now()}end(){this.#isActive=false;clearTimeout(this.#timer)}async now(){clearTimeout(this.#timer);
const began=performance.now();const rest=document.hidden?HIDDEN_MS:await this.#ask();clearTimeout(this.#timer);if(!this.#isActive)
return;this.#timer=setTimeout(()=>this.now(),Math.max(rest,REST*(performance.now()-began)))}};var LOOK_MS=2e3;var COUNT_MS=5e3;var ROWS=200;var SLOW_MS=1e3;var CELLS=["minor","filters","number minor","number"];var button=part(
"clients-button",HTMLButtonElement);var panel=part("clients-panel",HTMLElement);var note=part("clients-note",HTMLElement);
var body=part("clients",HTMLTableSectionElement);var ClientPanel=class{poll=new Poll(()=>this.#look());constructor(){button.
addEventListener("click",()=>{panel.hidden=!panel.hidden;button.setAttribute("aria-expanded",String(!panel.hidden));this.
poll.now()})}async#look(){try{const{clients}=await ownAccess();button.hidden=clients===void 0;if(clients===void 0)panel.
hidden=true;else setText(button,things(clients,"client"));if(!panel.hidden)draw(await(await fetch("connections")).json())}catch{}
return panel.hidden?COUNT_MS:LOOK_MS}};function draw(clients){const isSlow=({behindMs})=>Number(behindMs>=SLOW_MS);const shown=clients.
toSorted((a,b)=>isSlow(b)-isSlow(a)).slice(0,ROWS);setText(note,shown.length<clients.length?`${countText(clients.length)}\
; ${countText(ROWS)} shown`:"");while(body.rows.length>shown.length)body.deleteRow(-1);shown.forEach((client,at)=>drawRow(
body.rows[at]??newRow(),client))}function newRow(){const row=made("tr");const header=made("th");header.scope="row";header.
append(made("span"));row.append(header,...CELLS.map(className=>made("td",className)));body.append(row);return row}function drawRow(row,client){
const{id,name=id,kind,filters,groups,behindMs,since}=client;const[header,...cells]=row.cells;if(header.firstElementChild instanceof
HTMLElement)setName(header.firstElementChild,name);const wanted=[...filters,...groups.map(group=>`work:${group}`)].join(
" ");const age=agoText(Date.now()-Date.parse(since));const texts=[kind,wanted,age,behindMs<SLOW_MS?"":agoText(behindMs)];
texts.forEach((text,at)=>setText(cells[at],text));if(cells[1].title!==wanted)cells[1].title=wanted}var MAX_PAYLOAD_BYTES=10*1024*1024;var utf8=new TextDecoder;var BusError=class extends Error{name="BusError"};var RefusedEventError=class extends BusError{name="RefusedEventError"};var TopicError=class extends Error{name="TopicError"};var MAX_TOPIC_BYTES=200;var RESERVED_PREFIX="__";var PLAIN=/^[\w:-]+(?:\.[\w:-]+)*$/;
var CONTROL=/[\0-\x1f\x7f-\x9f]/;var NOT_IN_FILE_NAME=/[/%\0-\x1f\x7f-\x9f]/g;var NOT_IN_WORD=/[\s\0-\x1f\x7f-\x9f]/g;var PATTERN=/(?:^|\.)(?:\*|>|[^.]*:\*)(?:\.|$)/;
var utf82=new TextEncoder;var strictUtf8=new TextDecoder("utf-8",{fatal:true,ignoreBOM:true});function checkTopic(topic){
if(typeof topic!=="string")throw new TypeError(`cannot publish: the topic is a ${typeof topic}; pass a string`);const broken=brokenRule(
topic);if(broken!==void 0)throw new TopicError(`the topic ${abbreviated(topic)} ${broken}`)}function brokenRule(topic){if(topic===
"")return"is empty: it needs at least one segment, such as color";if(topic.startsWith(RESERVED_PREFIX)){return`starts wi\
th "${RESERVED_PREFIX}", which is reserved for control: it must start with something else`}if(topic.length>10*MAX_TOPIC_BYTES){
return`has ${topic.length} characters: it must be at most ${MAX_TOPIC_BYTES} bytes long as a file name`}if(PLAIN.test(topic)&&
topic.length<=MAX_TOPIC_BYTES)return void 0;if(topic.split(".").includes("")){return"has an empty segment: it must not s\
tart or end with a dot, or have two in a row"}if(PATTERN.test(topic)){return"is a filter, not a topic: no segment may be\
 * or >, or end with :*"}if(/\s/.test(topic))return"holds white space: its words can be joined by a dot, a dash or an un\
derscore";if(CONTROL.test(topic))return"holds a control character: it must be made of printable characters";if(!topic.isWellFormed())
return"holds half of a surrogate pair: it must be well-formed Unicode";const bytes=utf82.encode(encodeTopic(topic)).length;
if(bytes>MAX_TOPIC_BYTES){return`is ${bytes} bytes long as a file name: it must be at most ${MAX_TOPIC_BYTES}`}}function abbreviated(topic){
return JSON.stringify(topic.length>60?`${topic.slice(0,57)}...`:topic)}function encodeTopic(topic){return PLAIN.test(topic)?
topic:topic.replace(NOT_IN_FILE_NAME,percentEncoded)}function wordOfTopic(topic){if(topic==="")return"%";const word=topic.
replace(NOT_IN_WORD,percentEncoded);return word.startsWith(RESERVED_PREFIX)?`${percentEncoded(word[0])}${word.slice(1)}`:
word}function percentEncoded(character){return Array.from(utf82.encode(character),byte=>`%${byte.toString(16).toUpperCase().padStart(
2,"0")}`).join("")}var WORD_BITS=30;var FilterBits=class{#places=[];#words=[];get isEmpty(){return this.#places.length===0}add(filter){const place=Math.
floor(filter/WORD_BITS);const at=this.#find(place);if(this.#places[at]!==place){this.#places.splice(at,0,place);this.#words.
splice(at,0,0)}this.#words[at]|=1<<filter%WORD_BITS}delete(filter){const at=this.#find(Math.floor(filter/WORD_BITS));this.#words[at]&=
~(1<<filter%WORD_BITS);if(this.#words[at]!==0)return;this.#places.splice(at,1);this.#words.splice(at,1)}addTo(words){const[
places,own]=[this.#places,this.#words];for(let at=0;at<places.length;at++)words[places[at]]|=own[at]}common(words,found){
const[places,own]=[this.#places,this.#words];for(let at=0;at<places.length;at++){const bits=own[at]&words[places[at]];if(bits!==
0)found(places[at],bits)}}#find(place){const places=this.#places;let low=(places.at(-1)??-1)<place?places.length:0;for(let high=places.
length;low<high;){const middle=low+high>>1;if(places[middle]<place)low=middle+1;else high=middle}return low}};var FilterBlocks=class{#held=new Map;#values=[];#soles=[];#free=[];#depths=[];#alive=new Int32Array(
0);#accepting=new Int32Array(0);has(filter){return this.#held.has(filter)}add(filter,segments,value){let held=this.#held.
get(filter);if(held===void 0)this.#held.set(filter,held=this.#insert(segments));if(held.values.has(value))return false;held.
values.add(value);const place=Math.floor(held.number/WORD_BITS);const sole=this.#soles[place]??={value};if(sole!=="many"&&
sole.value!==value)this.#soles[place]="many";return true}delete(filter,segments,value){const held=this.#held.get(filter);
if(held===void 0||!held.values.delete(value))return false;if(held.values.size===0){this.#held.delete(filter);this.#remove(
segments,held.number)}return true}match(segments,found){if(this.#held.size===0)return;const[alive,accepting]=[this.#alive,
this.#accepting];const collect2=(place,bits)=>{const sole=this.#soles[place];if(sole!=="many"){found.add(sole.value);return}
for(let left=bits;left!==0;left&=left-1){this.#values[WORD_BITS*place+31-Math.clz32(left&-left)]?.forEach(value=>found.add(
value))}};alive.fill(-1);for(const[at,segment]of segments.entries()){const depth=this.#depths[at];if(depth===void 0)return;
depth.opens.common(alive,collect2);accepting.fill(0);depth.any.addTo(accepting);for(const name of namesFor(segment))depth.
named.get(name)?.addTo(accepting);let left=0;for(let place=0;place<alive.length;place++)left|=alive[place]&=accepting[place];
if(left===0)return}this.#depths[segments.length]?.ends.common(alive,collect2)}#insert(segments){const number=this.#free.
pop()??this.#values.length;const values=this.#values[number]=new Set;if(number>=WORD_BITS*this.#alive.length){this.#alive=
new Int32Array(2*this.#alive.length+1);this.#accepting=new Int32Array(this.#alive.length)}for(const bits of this.#placesOf(
segments))bits.add(number);return{number,values}}#remove(segments,number){for(const bits of this.#placesOf(segments))bits.
delete(number);for(const[at,segment]of segments.entries()){if(this.#depths[at].named.get(segment)?.isEmpty)this.#depths[at].
named.delete(segment)}this.#values[number]=void 0;this.#free.push(number);if(this.#held.size>0)return;this.#values.length=
this.#soles.length=this.#free.length=this.#depths.length=0;this.#alive=this.#accepting=new Int32Array(0)}#placesOf(segments){
while(this.#depths.length<=segments.length){this.#depths.push({any:new FilterBits,named:new Map,ends:new FilterBits,opens:new FilterBits})}
const isOpen=segments.at(-1)===">";const places=(isOpen?segments.slice(0,-1):segments).map((segment,at)=>{const{any,named}=this.#depths[at];
if(segment==="*")return any;let bits=named.get(segment);if(bits===void 0)named.set(segment,bits=new FilterBits);return bits});
places.push(isOpen?this.#depths[segments.length-1].opens:this.#depths[segments.length].ends);return places}};function namesFor(segment){
const names=[segment];for(let colon=segment.indexOf(":");colon>=0&&colon+1<segment.length;colon=segment.indexOf(":",colon+
1)){if(colon>0)names.push(`${segment.slice(0,colon+1)}*`)}return names}var BY_NAME=0;var ANY=1;var FilterShapes=class{#root={
filters:0};#most;#size=0;constructor(most){this.#most=most}add(segments){let known=this.#root;let depth=0;while(depth<segments.
length&&(known=known.next?.get(wayBy(segments[depth])))!==void 0)depth++;const news=segments.length-depth;if(this.#size+
news>this.#most)return false;this.#size+=news;let shape=this.#root;for(const segment of segments){const way=wayBy(segment);
shape.next??=new Map;let next=shape.next.get(way);if(next===void 0)shape.next.set(way,next={filters:0});next.filters++;shape=
next}return true}delete(segments){let shape=this.#root;for(const[depth,segment]of segments.entries()){const way=wayBy(segment);
const next=shape.next?.get(way);if(next===void 0)throw new Error(`the filter ${segments.join(".")} cannot be removed: it\
 was not added`);if(--next.filters===0){shape.next?.delete(way);this.#size-=segments.length-depth;return}shape=next}}};function wayBy(segment){
if(segment==="*")return ANY;if(segment.length<=2||!segment.endsWith(":*"))return BY_NAME;let colons=0;for(let at=segment.
indexOf(":");at>=0;at=segment.indexOf(":",at+1))colons++;return ANY+colons}var FilterError=class extends Error{name="FilterError"};var MAX_FILTER_CHARACTERS=1e3;var ORDINARY=/^[^.>]+(?:\.[^.>]+)*(?:\.>)?$/;function checkFilter(filter){if(filter.length>
MAX_FILTER_CHARACTERS||!ORDINARY.test(filter))segmentsOf(filter)}function filterList(filter){const filters=typeof filter===
"string"?[filter]:[...filter];filters.forEach(checkFilter);return filters}function segmentsOf(filter){if(filter.length>MAX_FILTER_CHARACTERS){
throw new FilterError(`the filter "${filter.slice(0,20)}..." has ${filter.length} characters, and ${MAX_FILTER_CHARACTERS}\
 are allowed`)}if(filter==="*")return[">"];const segments=filter.split(".");if(filter==="")throw new FilterError(`the fi\
lter "" is empty: to match every event, use >`);if(segments.includes("")){throw new FilterError(`the filter ${JSON.stringify(
filter)} has an empty segment: to match any one segment there, use *`)}if(segments.slice(0,-1).includes(">")){throw new FilterError(
`the filter ${JSON.stringify(filter)} has > before its end: > stands last; to match any one segment, use *`)}return segments}
function isLiteral(filter){return!/(^|[.:])\*(\.|$)|(^|\.)>$/.test(filter)}function prefixOf(segment){return segment.length>
2&&segment.endsWith(":*")?segment.slice(0,-1):void 0}function compileFilter(filter){const pattern=segmentsOf(filter);if(pattern[0]===
">")return()=>true;const open=pattern.at(-1)===">";const tests=(open?pattern.slice(0,-1):pattern).map(segmentTest);return topic=>{
const segments=topic.split(".");return(open?segments.length>tests.length:segments.length===tests.length)&&tests.every((test,i)=>test(
segments[i]))}}var FEW_FILTERS=8;function compileFilters(filters){if(filters.length<=FEW_FILTERS){const tests=filters.map(
compileFilter);return topic=>tests.some(test=>test(topic))}const list4=filterList(filters);let tree;return topic=>{tree??=
treeOf(list4);return tree.match(topic).size>0}}function treeOf(filters){const tree=new FilterTree;for(const filter of filters)
tree.add(filter,true);return tree}function filterCovers(wide,narrow){const patterns=segmentsOf(wide);checkFilter(narrow);
if(patterns[0]===">")return true;const segments=narrow==="*"?[">"]:narrow.split(".",patterns.length+1);for(const[at,pattern]of patterns.
entries()){if(at>=segments.length)return false;if(pattern===">")return true;const segment=segments[at];if(segment===">")
return false;if(segment!==pattern&&!segmentTest(pattern)(segment))return false}return patterns.length===segments.length}
function segmentTest(pattern){if(pattern==="*")return()=>true;const prefix=prefixOf(pattern);if(prefix===void 0)return segment=>segment===
pattern;return segment=>hasPrefix(segment,prefix)}function hasPrefix(segment,prefix){return segment.length>prefix.length&&
segment.startsWith(prefix)}var MAX_SHAPES=1e3;var Node=class{before;exact;prefixed;any;here;beyond;constructor(before){this.
before=before}};var NOTHING=[];var FilterTree=class{#root=new Node(NOTHING);#every=new Set;#shapes=new FilterShapes(MAX_SHAPES);#blocks;#size=0;get size(){
return this.#size}add(filter,value){if(filter==="*"){if(!this.#every.has(value))this.#size++;this.#every.add(value);return}
const segments=segmentsOf(filter);const open=segments.at(-1)===">";const path=open?segments.slice(0,-1):segments;if(this.#blocks?.
has(filter)||!this.#shapes.add(path)){this.#blocks??=new FilterBlocks;if(this.#blocks.add(filter,segments,value))this.#size++;
return}const node=nodeAt(this.#root,path);const held=open?node.beyond??=new Set:node.here??=new Set;if(held.has(value)){
this.#shapes.delete(path)}else{held.add(value);this.#size++}}delete(filter,value){if(filter==="*"){const had=this.#every.
delete(value);if(had)this.#size--;return had}const segments=segmentsOf(filter);const inBlocks=this.#blocks?.has(filter)??
false;const held=inBlocks?this.#blocks?.delete(filter,segments,value)??false:remove(this.#root,segments,0,value);if(held)
this.#size--;if(held&&!inBlocks)this.#shapes.delete(segments.at(-1)===">"?segments.slice(0,-1):segments);return held}match(topic){
const found=new Set(this.#every);const segments=topic.split(".");collect(this.#root,segments,0,found);this.#blocks?.match(
segments,found);return found}};function nodeAt(root,path){let node=root;for(let depth=0;;){const shared=countShared(node.
before,path,depth);if(shared<node.before.length)split(node,shared);depth+=shared;if(depth===path.length)return node;const segment=path[depth++];
const child=childOf(node,segment);if(child===void 0){return addChild(node,segment,new Node(path.length===depth?NOTHING:path.
slice(depth)))}node=child}}function countShared(list4,path,depth){let shared=0;while(shared<list4.length&&depth+shared<path.
length&&list4[shared]===path[depth+shared])shared++;return shared}function split(node,at){const{before,exact,prefixed,any,
here,beyond}=node;const lower=Object.assign(new Node(before.slice(at+1)),{exact,prefixed,any,here,beyond});Object.assign(
node,{before:before.slice(0,at),exact:void 0,prefixed:void 0,any:void 0,here:void 0,beyond:void 0});addChild(node,before[at],
lower)}function childOf(node,segment){if(segment==="*")return node.any;const prefix=prefixOf(segment);return prefix===void 0?
node.exact?.get(segment):node.prefixed?.get(prefix)}function addChild(node,segment,child){const prefix=prefixOf(segment);
if(segment==="*")node.any=child;else if(prefix===void 0)(node.exact??=new Map).set(segment,child);else(node.prefixed??=new Map).
set(prefix,child);return child}function accepts(pattern,segment){if(pattern===segment||pattern==="*")return true;const prefix=prefixOf(
pattern);return prefix!==void 0&&hasPrefix(segment,prefix)}function collect(node,segments,begin,found){let depth=begin;for(const pattern of node.
before){if(depth===segments.length||!accepts(pattern,segments[depth]))return;depth++}if(depth===segments.length){node.here?.
forEach(value=>found.add(value));return}node.beyond?.forEach(value=>found.add(value));const segment=segments[depth];const exact=node.
exact?.get(segment);if(exact!==void 0)collect(exact,segments,depth+1,found);if(node.any!==void 0)collect(node.any,segments,
depth+1,found);if(node.prefixed===void 0)return;if(node.prefixed.size<colonsIn(segment)){for(const[prefix,prefixed]of node.
prefixed){if(hasPrefix(segment,prefix))collect(prefixed,segments,depth+1,found)}return}for(let colon=segment.indexOf(":");colon>=
0&&colon+1<segment.length;colon=segment.indexOf(":",colon+1)){const prefixed=node.prefixed.get(segment.slice(0,colon+1));
if(prefixed!==void 0)collect(prefixed,segments,depth+1,found)}}function colonsIn(segment){let colons=0;for(let at=segment.
indexOf(":");at>=0;at=segment.indexOf(":",at+1))colons++;return colons}function remove(node,segments,begin,value){if(countShared(
node.before,segments,begin)<node.before.length)return false;const depth=begin+node.before.length;const last=depth===segments.
length;if(last||segments[depth]===">"){const key2=last?"here":"beyond";const held2=node[key2]?.delete(value)??false;if(node[key2]?.
size===0)node[key2]=void 0;return held2}const segment=segments[depth];if(segment==="*"){const held2=node.any!==void 0&&remove(
node.any,segments,depth+1,value);if(node.any!==void 0&&isEmpty(node.any))node.any=void 0;return held2}const prefix=prefixOf(
segment);const key=prefix===void 0?"exact":"prefixed";const name=prefix??segment;const child=node[key]?.get(name);if(child===
void 0)return false;const held=remove(child,segments,depth+1,value);if(isEmpty(child))node[key]?.delete(name);if(node[key]?.
size===0)node[key]=void 0;return held}function isEmpty({exact,prefixed,any,here,beyond}){return(exact??prefixed??any??here??
beyond)===void 0}var SUBPROTOCOL=/^[\w!#$%&'*+.^`|~-]+$/;function parseHubAddress(address,token){let url;try{url=new URL(address)}catch{throw notAnAddress(
address,"it is not a URL")}if(url.protocol!=="ws:"&&url.protocol!=="wss:"){throw notAnAddress(address,"its scheme is nei\
ther ws: nor wss:")}if(url.hash!=="")throw notAnAddress(address,"a WebSocket's URL cannot have a #");if(url.username!==""){
throw new BusError(`a hub has no user names: write a colon before the token`)}token??=url.password===""?void 0:decoded(url.
password);url.password="";if(token!==void 0&&!SUBPROTOCOL.test(token)){throw new BusError(`cannot send the token for ${url.
href}: it must have one or more letters, digits or !#$%&'*+-.^_\`|~, and nothing else`)}return{url:url.href,token}}function decoded(password){
try{return decodeURIComponent(password)}catch{return password}}function notAnAddress(address,reason2){const shown=JSON.stringify(
`${address}`.replace(/\/\/[^/]*@/,"//"));return new BusError(`${shown} is not a hub's address: ${reason2}; use ws://HOST\
:PORT/ or wss://HOST/`)}var BATCH_PROTOCOL="ollie.batch.v1";var UNAUTHORIZED=4401;var PROBE_MS=5e3;var ANSWERED_WITHOUT_TLS="InvalidContentType";var REFUSED_WEBSOCKET="the server there answers, but not \
to a WebSocket: it has too many connections, a proxy in front of it passes on no WebSockets, or it is not a hub";var HEALTHY="\
ok\n";function revokedError(hub,reason2){return new BusError(`${hub} has closed the connection: ${reason2}; ask its operator f\
or another token`)}async function connectFailureReason(address,reason2,status){const known=missingPermission(reason2)??distrustOf(reason2);
if(known!==void 0)return known;try{if(status===void 0){status=await statusOf(address);if(status===200)return REFUSED_WEBSOCKET}}catch(error){
const cause=error instanceof Error?error.cause??error:error;return distrustOf(messageOf(cause))??await reasonOfScheme(address.
url,reason2)??`no hub answers there (${reason2})`}return refusalReason(status,address.token)}function refusalReason(status,token){
if(status===401){return token===void 0?"the hub requires a token, and none was given (401)":"the hub does not accept the\
 token (401)"}if(status===403){return"the hub refuses this host name or origin; its operator can allow it with --allow-o\
rigin (403)"}if(status===503)return"the hub accepts no more connections; retry later (503)";if(status===502||status===504)
return`the proxy there gets no answer from the hub; start the hub (${status})`;if(status>=300&&status<400){return`the se\
rver there names another address (status ${status}); the path of a hub ends with a /`}return`the server there accepts no\
 WebSocket (status ${status}): it is not a hub, or the path is wrong`}async function reasonOfScheme(url,reason2){if(url.
startsWith("ws:")){const{href:href2}=new URL(url.replace("ws:","wss:"));return await statusOf({url:href2,token:void 0}).
then(()=>`the server there requires TLS; use ${href2}`,()=>void 0)}if(!reason2.includes(ANSWERED_WITHOUT_TLS))return void 0;
const{href}=new URL(url.replace("wss:","ws:"));return await isHub(href)?`a hub without TLS answers there; if that is int\
ended, use ${href}`:`the server there does not speak TLS (${reason2})`}async function isHub(url){try{const response=await ask(
"healthz",{url,token:void 0});const{value}=await response.body?.getReader().read()??{};return response.status===200&&new TextDecoder().
decode(value)===HEALTHY}catch{return false}}async function statusOf(address){const response=await ask("access",address);
await response.body?.cancel();return response.status}function ask(path,{url,token}){const probe=new URL(path,url);probe.
protocol=probe.protocol==="wss:"?"https:":"http:";return fetch(probe,{headers:token===void 0?{}:{authorization:`Bearer ${token}`},
redirect:"manual",signal:AbortSignal.timeout(PROBE_MS)})}async function waitAtMost(milliseconds,promise){const{promise:late,resolve}=Promise.withResolvers();const timer=setTimeout(
resolve,milliseconds);try{await Promise.race([promise,late])}finally{clearTimeout(timer)}}var RETRY_MS=100;var MAX_RETRY_MS=5e3;
function retryDelay(failures,firstMs=RETRY_MS,maxMs=MAX_RETRY_MS){return Math.min(maxMs,firstMs*2**failures)*(.5+Math.random()/
2)}var MAX_HEADER_CHARACTERS=8192;var NAME=/^[a-z0-9!#$%&'*+.^_`|~-]+$/;var VALUE=/^(?![ ])[^\0-\x1f\x7f]*(?<![ ])$/;function isHeaders(value){return typeof value==="object"&&value!==null&&!Array.isArray(value)&&reasonAgainst(value)===void 0}
function reasonAgainst(headers){let characters=0;for(const name in headers){const value=headers[name];if(!NAME.test(name))
return`${JSON.stringify(name)} is not the name of a header; use letters, digits and dashes`;if(typeof value!=="string"||
!VALUE.test(value)){return`the header ${name} needs a text without control characters, and without spaces at its ends`}characters+=
name.length+value.length;if(characters>MAX_HEADER_CHARACTERS){return`its headers have more than ${MAX_HEADER_CHARACTERS}\
 characters; put the rest into the payload`}}return void 0}var native=Uint8Array.prototype;var{fromBase64:nativeFromBase64}=Uint8Array;function base64(bytes){if(native.toBase64!==
void 0)return native.toBase64.call(bytes);let characters="";for(let at=0;at<bytes.length;at+=8192)characters+=String.fromCharCode(
...bytes.subarray(at,at+8192));return btoa(characters)}function fromBase64(text){if(nativeFromBase64!==void 0)return nativeFromBase64.
call(Uint8Array,text);const characters=atob(text);const bytes=new Uint8Array(characters.length);for(let i=0;i<characters.
length;i++)bytes[i]=characters.charCodeAt(i);return bytes}var MAX_VALUE_DEPTH=500;var MAX_VALUE_MARKS=1024*1024;var MAX_DEPTH=MAX_VALUE_DEPTH+10;var MAX_ALL_MARKS=MAX_VALUE_MARKS+
16*1024;var OUTSIDE=new Uint8Array(128);for(const character of"	\n\r +-.0123456789,:[]{}Eaeflnrstu")OUTSIDE[character.charCodeAt(
0)]=1;function parseJson(text){const plain=parsePlainJson(text);const{rawJSON}=JSON;if(rawJSON===void 0||keepsNumbers(text))
return plain;return JSON.parse(text,(_name,value,context)=>{const{source=""}=context??{};return typeof value!=="number"||
String(value)===source?value:rawJSON(source)})}function parsePlainJson(text){if(isTooComplex(text,MAX_DEPTH,MAX_ALL_MARKS)){
throw new SyntaxError(`it is too complex: ${MAX_DEPTH} levels and ${MAX_ALL_MARKS} characters outside of strings are all\
owed`)}return JSON.parse(text)}var JsonText=class{text;constructor(text){this.text=text}};function writeJson(value){return value instanceof
JsonText?value.text:JSON.stringify(value)}var ExactJson=class{value;#text;#members;constructor(text){this.#text=text;this.value=parsePlainJson(text)}exact(part2,name,...inner){
const mayChange=typeof part2==="number"||typeof part2==="object"&&part2!==null;if(!mayChange)return part2;if(this.#members===
void 0)this.#members=keepsNumbers(this.#text)?null:textsOfMembers(this.#text);if(this.#members===null)return part2;const text=inner.
reduce((outer,name2)=>textsOfMembers(outer).get(name2)??"",this.#members.get(name)??"");return new JsonText(withoutSpace(
text))}};function exactJson(text){const value=parsePlainJson(text);return keepsNumbers(text)?value:new JsonText(withoutSpace(
text))}function isTooComplex(text,limit,maxMarks=MAX_VALUE_MARKS){if(text.length<=2*limit||!/^\s*[[{]/.test(text))return false;
const isFlat=hasAtMost(text,"[",limit/2)&&hasAtMost(text,"{",limit/2);if(isFlat&&text.length<=maxMarks)return false;let depth=0;
let marks=0;for(let at=0;at<text.length;at++){const code=text.charCodeAt(at);if(code===QUOTE)at=endOfString(text,at);else if(++marks>
maxMarks||isOpening(code)&&++depth>limit)return true;else if(OUTSIDE[code]!==1||isClosing(code)&&--depth===0)return false}
return false}function hasAtMost(text,character,limit){let at=-1;for(let count3=0;count3<=limit;count3++)if((at=text.indexOf(
character,at+1))<0)return true;return false}var SPACE=32;var COMMA=44;var COLON=58;var BACKSLASH=92;var encoder=new TextEncoder;
var decoder=new TextDecoder("utf-8",{ignoreBOM:true});function textsOfMembers(text){const texts=new Map;let key="";let begin;
let depth=0;for(let at=0;at<text.length;at++){const code=text.charCodeAt(at);if(code===QUOTE){const end=endOfString(text,
at);if(begin===void 0)key=text.slice(at,end+1);at=end}else if(isOpening(code)){depth++}else if(depth>1){if(isClosing(code))
depth--}else if(code===COLON){begin=at+1}else if(begin!==void 0&&(code===COMMA||isClosing(code))){texts.set(JSON.parse(key),
text.slice(begin,at).trim());begin=void 0}}return texts}function withoutSpace(text){const bytes=encoder.encode(text);let size=0;for(let at=0;at<bytes.length;at++){if(bytes[at]<=
SPACE)continue;if(bytes[at]===QUOTE){do{if(bytes[at]===BACKSLASH)bytes[size++]=bytes[at++];bytes[size++]=bytes[at++]}while(bytes[at]!==
QUOTE)}bytes[size++]=bytes[at]}return size===bytes.length?text:decoder.decode(bytes.subarray(0,size))}var QUOTE=34;var MINUS=45;
var ZERO=48;var NINE=57;var SAFE_DIGITS=15;function keepsNumbers(text){for(let at=0;at<text.length;at++){const code=text.
charCodeAt(at);if(code===QUOTE){at=endOfString(text,at)}else if(code===MINUS||isDigit(code)){const begin=at;while(isOfNumber(
text.charCodeAt(at+1)))at++;if(isShortInteger(text,begin,at+1))continue;const written=text.slice(begin,at+1);if(String(Number(
written))!==written)return false}}return true}function endOfString(text,quote){const next=text.indexOf('"',quote+1);if(next>=
0&&text.charCodeAt(next-1)!==BACKSLASH)return next;for(let at=quote+1;at<text.length;at++){const code=text.charCodeAt(at);
if(code===QUOTE)return at;if(code===BACKSLASH)at++}return text.length}function isOpening(code){return code===91||code===
123}function isClosing(code){return code===93||code===125}function isDigit(code){return code>=ZERO&&code<=NINE}function isOfNumber(code){
return isDigit(code)||code===MINUS||code===43||code===46||code===69||code===101}function isShortInteger(text,begin,end){
if(end-begin>SAFE_DIGITS)return false;for(let at=begin;at<end;at++)if(!isDigit(text.charCodeAt(at)))return false;return true}var strictUtf82=new TextDecoder("utf-8",{fatal:true,ignoreBOM:true});var BEGINS_JSON=/^[\s{["\-\dtfn]/;function readPayload(payload2){
let text;try{text=strictUtf82.decode(payload2)}catch{return void 0}if(isTooComplex(text,MAX_VALUE_DEPTH))return void 0;return{
text,json:BEGINS_JSON.test(text)?parsed(text):void 0}}function payloadOfJson(value){if(value instanceof JsonText)return value.
text;const isJson=typeof value!=="string"||!value.isWellFormed()||BEGINS_JSON.test(value)&&(isTooComplex(value,MAX_VALUE_DEPTH)||
parsed(value)!==void 0);return isJson?JSON.stringify(value):value}function parsed(text){try{return{value:JSON.parse(text)}}catch{
return void 0}}var UNSAFE_IN_JSON=/[\x7f-\x9f\u061c\u200e\u200f\u202a-\u202e\u2066-\u2069]/g;var CHANGED_ON_LINE=new RegExp(`^\\s|\\s$|[\\\
r\\n]|${UNSAFE_IN_JSON.source}`);var utf83=new TextEncoder;function payloadMembers(payload2,isKept){const read2=readPayload(payload2);if(read2===void 0)return`"payload":null,${base64Member(
payload2)}`;const{text,json}=read2;if(json===void 0)return`"payload":${JSON.stringify(text)}`;const members=`"payload":${jsonOnOneLine(
text)}`;return isKept(text,json.value)?members:`${members},${base64Member(payload2)}`}function jsonOnOneLine(json){return json.trim().replace(/[\r\n]+/g," ")}function base64Member(payload2){return`"payload_\
base64":"${base64(payload2)}"`}function headersMember(headers){return headers===void 0?"":`,"headers":${JSON.stringify(headers)}`}var DURATION=/^(\d+(?:\.\d+)?|\.\d+)(ms|s|m|h|d)?$/;var UNIT_MS={ms:1,s:1e3,m:6e4,h:36e5,d:864e5};function parseDuration(text){
const[,number,unit]=DURATION.exec(text)??[];return number===void 0?void 0:{milliseconds:Number(number)*UNIT_MS[unit??"s"],
hasUnit:unit!==void 0}}function parseTime(text){const duration=parseDuration(text);if(duration===void 0)return canonicalTime(text);return duration.
hasUnit?timeAt(Math.max(0,Date.now()-duration.milliseconds)):void 0}var DATE=/^\d{4}-\d\d-\d\d(?:(T\d\d:\d\d)(?::\d\d(?:\.(\d{1,9}))?)?(?:Z|[+-]\d\d:?\d\d)?)?$/;
function canonicalTime(text){const time=text.replace(",",".");const[,timeOfDay,fraction=""]=DATE.exec(time)??[];const milliseconds=DATE.
test(time)?millisecondsOf(timeOfDay===void 0?`${time}T00:00`:time):NaN;if(!(milliseconds>=0))return void 0;return timeAt(
milliseconds).replace(/\.\d+/,`.${fraction.padEnd(9,"0")}`)}var MAX_DELAY_MS=36500*864e5;function parseDue(text){const delay=parseDuration(text);if(delay===void 0)return canonicalTime(
text);return delay.hasUnit&&delay.milliseconds<=MAX_DELAY_MS?timeAt(Date.now()+delay.milliseconds):void 0}var MAX_DEDUPLICATION_CHARACTERS=1e3;function isDeduplicationId(value){return typeof value==="string"&&value!==""&&value.
length<=MAX_DEDUPLICATION_CHARACTERS}var MAX_HOPS=64;var IDENTITY=/^[0-9a-f]{32}$/;function isIdentity(value){return typeof value==="string"&&IDENTITY.test(value)}function isVia(value){return Array.isArray(
value)&&value.length>0&&value.length<=MAX_HOPS&&value.every(isIdentity)}var MAX_REF_CHARACTERS=1e3;var EnvelopeError=class extends Error{name="EnvelopeError";topic;constructor(message,options={}){
super(message,options);this.topic=options.topic}};function parseEnvelope(text){const json=parsed2(text);const{value:said3}=json;
if(typeof said3!=="object"||said3===null||Array.isArray(said3)){throw new EnvelopeError('this is not an envelope; an env\
elope is {"type": ..., "id": ..., "payload": ...}')}const members=said3;const{type,id="",payload_base64,via,headers,at,time,
deduplication_id,due,ref}=members;if(typeof type!=="string"||type==="")throw new EnvelopeError('an envelope needs a "typ\
e", which is a string');if(typeof id!=="string")throw new EnvelopeError('"id" takes a string');if(payload_base64===void 0&&
!("payload"in said3)){throw new EnvelopeError('an envelope needs a "payload", which may be null')}if(payload_base64!==void 0&&
typeof payload_base64!=="string"){throw new EnvelopeError('"payload_base64" takes a string')}if(via!==void 0&&!isVia(via)){
throw new EnvelopeError(`"via" takes a list of identities of buses, ${MAX_HOPS} at most`)}if(headers!==void 0&&!isHeaders(
headers)){throw new EnvelopeError(`"headers" takes an object with a text for each name in lower case, ${MAX_HEADER_CHARACTERS}\
 characters at most`)}if(deduplication_id!==void 0&&!isDeduplicationId(deduplication_id)){throw new EnvelopeError(`"dedu\
plication_id" takes a text of 1 to ${MAX_DEDUPLICATION_CHARACTERS} characters`)}const dueTime2=typeof due==="string"?parseDue(
due):void 0;if(due!==void 0&&dueTime2===void 0){throw new EnvelopeError('"due" takes a time, or a length of time such as\
 "10m"')}const isRead=type.startsWith(RESERVED_PREFIX)&&type!=="__ping";const payload2=isRead?members.payload:json.exact(
members.payload,"payload");const envelope={type,id,payload:payload2??null};if(payload_base64!==void 0)envelope.payload_base64=
payload_base64;if(via!==void 0)envelope.via=via;if(headers!==void 0)envelope.headers=headers;if(typeof time==="string"&&
at===void 0)envelope.time=time;if(deduplication_id!==void 0)envelope.deduplication_id=deduplication_id;if(dueTime2!==void 0)
envelope.due=dueTime2;if(ref!==void 0)envelope.ref=refIn(json.exact(ref,"ref"));return envelope}function parsed2(text){try{
return new ExactJson(text)}catch(error){throw new EnvelopeError(`this is not JSON that can be read: ${messageOf(error)}`)}}
function refIn(ref){if(typeof ref==="number")return ref;const text=writeJson(ref);if(text.length<=MAX_REF_CHARACTERS)return ref instanceof
JsonText?parseJson(text):ref;throw new EnvelopeError(`"ref" has more than ${MAX_REF_CHARACTERS} characters`)}function isControl({
type}){return type.startsWith(RESERVED_PREFIX)}function topicOf({type,id}){if(id==="")return type;if(id.includes(".")){throw new EnvelopeError(
`the id ${JSON.stringify(id)} holds a dot, which would begin another segment of the topic`)}if(partsOf(type).id!==""){throw new EnvelopeError(
`the type ${JSON.stringify(type)} ends with an id already, so it cannot have another`)}return`${type}:${id}`}function partsOf(topic){
const colon=topic.indexOf(":",topic.lastIndexOf(".")+1);if(colon<=0||colon===topic.length-1)return{type:topic,id:""};return{
type:topic.slice(0,colon),id:topic.slice(colon+1)}}function payloadOf({payload:payload2,payload_base64}){if(payload_base64===
void 0)return payloadOfJson(payload2);try{return fromBase64(payload_base64)}catch{throw new EnvelopeError('"payload_base\
64" is not base64')}}function envelopeOf({topic,payload:payload2,headers}){const parts=JSON.stringify(partsOf(wordOfTopic(
topic))).slice(0,-1);return`${parts},${payloadMembers(payload2,isKeptByEnvelope)}${headersMember(headers)}}`}function isKeptByEnvelope(text,value){return payloadOfJson(value)===text||!keepsNumbers(text)&&withoutSpace(text)===text}
var MAX_TEXTS=10;var MAX_TEXT_CHARACTERS=100;var BASE64=/,"payload_base64":"[\w+/=]*"(?=$|,"headers":)/;function searchedText(line){
const start=line.indexOf(',"payload":')+',"payload":'.length;const end=line.lastIndexOf(',"at":"');return line.slice(start,
end<start?-1:end).replace(BASE64,"")}var CLOSE_MS=2e3;var NORMAL_CLOSURE=1e3;var CONNECTING=0;var OPEN=1;var ClientConnection=class{#handlers;#timing;#closed=Promise.
withResolvers();#socket;#timer;#opened=false;#ended=false;#heardAt=0;#pings=0;constructor(transport,handlers,timing){this.#handlers=
handlers;this.#timing=timing;this.#timer=setTimeout(()=>this.#end(`it did not answer within ${timing.connectMs} ms`),timing.
connectMs);try{this.#socket=transport.connect()}catch(error){queueMicrotask(()=>this.#end(messageOf(error)));return}this.#listen(
this.#socket)}get isOpen(){return this.#opened&&!this.#ended}send(text){const socket=this.#socket;if(!this.isOpen||socket===
void 0)return;if(!("send"in socket))socket.postMessage(text);else if(socket.readyState===OPEN)socket.send(text)}async close(){
const isOpen=this.isOpen;this.#stop();if(isOpen)await waitAtMost(CLOSE_MS,this.#closed.promise)}fail(reason2){this.#end(
reason2)}#listen(socket){const target=socket;target.addEventListener("open",()=>this.#open());target.addEventListener("m\
essage",event=>this.#receive("data"in event?event.data:void 0));target.addEventListener("error",event=>{this.#closed.resolve();
this.#end(...failureOf(event))});target.addEventListener("close",event=>{this.#closed.resolve();this.#end(...closureOf(event))});
if("start"in socket)socket.start();const state3="send"in socket?socket.readyState:OPEN;if(state3===CONNECTING)return;queueMicrotask(
()=>state3===OPEN?this.#open():this.#end("it is closed"))}#open(){if(this.#ended)return;this.#opened=true;clearTimeout(this.#timer);
this.#heardAt=performance.now();this.#watch(this.#timing.idleMs);this.#handlers.opened()}#receive(data){if(this.#ended)return;
this.#heardAt=performance.now();this.#pings=0;if(typeof data!=="string")return this.#end("it sent a frame that is not te\
xt, so it is not a hub");const socket=this.#socket;const isBatch=socket!==void 0&&"protocol"in socket&&socket.protocol===
BATCH_PROTOCOL;if(!isBatch)return this.#handlers.received(data);for(const line of data.split("\n")){if(this.#ended)return;
this.#handlers.received(line)}}#watch(ms){this.#timer=setTimeout(()=>{const{idleMs,answerMs}=this.#timing;const quietMs=performance.
now()-this.#heardAt;if(this.#pings===2)return this.#end(`nothing has come from it for ${Math.round(quietMs)} ms`);if(quietMs<
idleMs)return this.#watch(idleMs-quietMs);this.#pings++;this.send('{"type":"__ping","id":"","payload":null}');this.#watch(
answerMs/2)},ms)}#end(reason2,more={}){if(this.#ended)return;const opened=this.#opened;this.#stop();this.#handlers.ended(
{opened,reason:reason2,...more})}#stop(){if(this.#ended)return;this.#ended=true;clearTimeout(this.#timer);const socket=this.#socket;
if(socket===void 0)return;if(!("send"in socket)){if("close"in socket)socket.close();return this.#closed.resolve()}try{if(socket.
readyState===CONNECTING)socket.close();else socket.close(NORMAL_CLOSURE)}catch{}}};function closureOf(event){const reason2="\
reason"in event&&typeof event.reason==="string"?event.reason:"";const code="code"in event&&typeof event.code==="number"?
{code:event.code}:{};return[reason2===""?"the connection ended":reason2,code]}function failureOf(event){const message="m\
essage"in event&&typeof event.message==="string"?event.message:"";const[,status]=/status code: (\d{3})\b/.exec(message)??
[];const reason2=message.replace(/^.*(?:failed to connect to WebSocket|' failed): /s,"")||"the connection failed";return[
reason2,status===void 0?{}:{status:Number(status)}]}var TIMING={connectMs:1e4,idleMs:15e3,answerMs:1e4,retryMs:RETRY_MS,maxRetryMs:MAX_RETRY_MS,drainMs:5e3};var WINDOW_BYTES=256*1024;var utf84=new TextEncoder;var PublishQueue=class{#hub;#maxBytes;#events=new Map;#last=0;#unsent=1;#bytes=0;#sentBytes=0;#oneByOne=false;#drained;constructor(hub,maxBytes){
this.#hub=hub;this.#maxBytes=maxBytes}get size(){return this.#events.size}get drained(){if(this.size===0)return Promise.
resolve();this.#drained??=Promise.withResolvers();return this.#drained.promise}add(topic,envelope){const ref=this.#last+
1;const frame=`${envelope.slice(0,-1)},"ref":${ref}}`;const bytes=utf84.encode(frame).length;if(bytes>this.#maxBytes){throw new RefusedEventError(
`${this.#failureOf(topic)}: it has ${bytes} bytes, and the queue holds ${this.#maxBytes}; raise maxQueueBytes`)}if(this.#bytes+
bytes>this.#maxBytes){throw new BusError(`${this.#failureOf(topic)}: the queue is full (${this.size} events, ${this.#bytes}\
 bytes unacknowledged); publish more slowly or raise maxQueueBytes`)}this.#last=ref;this.#bytes+=bytes;const{promise,resolve,
reject}=Promise.withResolvers();this.#events.set(ref,{topic,frame,bytes,resolve,reject});return promise}flush(send){for(;this.#unsent<=
this.#last;this.#unsent++){const event=this.#events.get(this.#unsent);if(event===void 0)continue;if(this.#sentBytes>0&&(this.#oneByOne||
this.#sentBytes+event.bytes>WINDOW_BYTES))return;this.#sentBytes+=event.bytes;send(event.frame)}}answered(ref,answer){if(typeof ref!==
"number"||ref>=this.#unsent)return false;const event=this.#events.get(ref);if(event===void 0)return false;this.#sentBytes-=
event.bytes;this.#remove(ref,event);if(answer instanceof BusError)event.reject(answer);else event.resolve(answer);return true}reset(wasTooLarge){
const[first]=this.#events.keys();const event=this.#events.get(first);if(event!==void 0&&wasTooLarge&&this.#sentBytes===event.
bytes){this.#remove(first,event);const reason2=`its ${event.bytes} bytes are more than the hub accepts`;event.reject(new RefusedEventError(
`${this.#failureOf(event.topic)}: ${reason2}`))}this.#oneByOne||=wasTooLarge;this.#sentBytes=0;const[next=this.#last+1]=this.#events.
keys();this.#unsent=next}fail(error){for(const[ref,event]of this.#events){this.#remove(ref,event);event.reject(error)}}#failureOf(topic){
return`cannot publish ${JSON.stringify(topic)} to ${this.#hub}`}#remove(ref,event){this.#events.delete(ref);this.#bytes-=
event.bytes;if(this.size>0)return;this.#oneByOne=false;this.#drained?.resolve();this.#drained=void 0}};var utf85=new TextEncoder;var YEAR_10000=2534023008e5;function readReceived(text,parse){let said3;try{said3=parse(text)}catch{
return void 0}return receivedIn(said3)}function receivedIn(said3){const{type,id="",payload:payload2=null,payload_base64,
via,headers,at,time,original_time,ref}=membersOf(said3);if(typeof type!=="string"||type===""||typeof id!=="string")return void 0;
if(payload_base64!==void 0&&typeof payload_base64!=="string")return void 0;if(at!==void 0&&typeof at!=="string")return void 0;
if(time!==void 0&&typeof time!=="string")return void 0;return{type,id,payload:payload2,payload_base64,at,time,ref,...typeof original_time===
"string"?{original_time}:{},...isVia(via)?{via}:{},...isHeaders(headers)?{headers}:{}}}function readAnswer(payload2){const{topic,ref,reason:reason2,refused,identity,after,at,time,settled,until}=membersOf(payload2);
const position=typeof at==="string"?{id:at,time:typeof time==="string"?time:""}:void 0;return{topic,ref,reason:typeof reason2===
"string"?reason2:"it gave no reason",refused:refused===true,identity:isIdentity(identity)?identity:void 0,after:typeof after===
"string"?after:void 0,position:at===null?null:position,time:momentIn(time),settled:momentIn(settled),until:typeof until===
"string"?until:void 0}}function momentIn(value){if(typeof value!=="string")return void 0;const milliseconds=millisecondsOf(
value);return milliseconds>=0&&milliseconds<YEAR_10000?value:void 0}function membersOf(value){return typeof value==="obj\
ect"&&value!==null?value:{}}var CLOCK_TOLERANCE_MS=2e3;var SETTLING_MS=CLOCK_TOLERANCE_MS+3e3;function startPosition(from){if(typeof from==="string"||"last"in from||"since"in from)return void 0;if("seen"in from)return from;
return{after:{id:from.after,time:""},seen:[]}}function isKnownGap({after,seen,gone,unhandled},until){if(gone&&(until.id===
gone.id||!isAfter(until,gone)))return true;if(unhandled!==void 0)return until.time<unhandled;if(until.id!==after?.id&&seen.
some(({id})=>id===until.id))return true;return!gone&&!after&&seen.length>0&&seen.every(event=>isAfter(event,until))}function isAfter(event,other){
return event.time>other.time||event.time===other.time&&event.id>other.id}var ReplayRange=class{from;#until;#listed;constructor({from="now",until}){this.from=from;this.#until=until}get stored(){
const{from}=this;if(from==="start")return{replay:"all"};if(from==="latest")return{replay:"latest"};if(typeof from==="str\
ing")return void 0;if("last"in from)return{replay:from.last};return"since"in from?{replay:"all",since:from.since}:void 0}until(now2=performance.
now()){if(typeof this.#until==="object")return this.#until.before;const listed=this.#listed;if(this.#until===void 0||listed===
void 0||now2-listed.at<SETTLING_MS)return this.#until;return timeAt(millisecondsOf(listed.time)+SETTLING_MS)}listed(time){
this.#listed??={time,at:performance.now()}}};var WINDOW_MS=5e3;var MAX_EVENTS=2e3;var MAX_BYTES=4*1024*1024;var MAX_SETTLING_EVENTS=2e4;var MAX_GAPS=1e3;var ResumePoint=class{#base;#behind;#asked;#listed;#listedEdge="";#isReplay=false;#settled;#last;#isLive=false;#handled=new Map;#seen=new Map;#bytes=0;#gone;#unhandled;#gaps=new Set;beginAt({
after,seen,gone,settled,unhandled}){this.begin(after??null,settled);for(const event of seen)if(event.id!==after?.id)this.#handled.
set(event.id,event);this.#gone=gone;this.#unhandled=unhandled}begin(after,settled){if(this.#base!==void 0)return;this.#base=
this.#behind=this.#asked=after;if(settled===void 0)return;if(settled.last===void 0){this.#listed=settled.time}else{this.#settled=
settled.time;this.#last={id:settled.last,time:""}}}clear(){this.#base=this.#behind=this.#asked=this.#listed=this.#settled=
this.#last=void 0;this.#isReplay=this.#isLive=false;this.#seen.clear();this.#bytes=0}disconnected(isInOrder=true){this.#isReplay=
this.#isLive=false;if(this.isExact)return;this.#forgetOutsideWindow(Date.now());const[base,last]=[this.#base,this.#last];
const isNext=last&&this.#seen.has(last.id)&&(base===null||base?.time&&last.time>=base.time);if(isInOrder&&isNext)this.#forgetBefore(
"",last);this.#last=void 0}listed(time){this.#listed=time;this.#listedEdge=settlingEdge(time);this.#isReplay=true;this.#isLive=
false;this.#settled=this.#last=void 0}settled(time,last){this.#isReplay=false;this.#isLive=true;if(last!==void 0)this.#last=
last;if(this.#settled!==void 0&&time<=this.#settled)return;this.#settled=time;this.#forgetSettled(time)}note({id,time},bytes){
const event={id,time};if(this.#isReplay){this.begin(event);this.#base=event;if(time<this.#listedEdge)this.#behind=event}
if(this.#isReplay||this.#isLive||this.#settled===void 0)this.#last=event;if(this.#seen.has(id))return false;this.begin(event);
this.#unhandled=void 0;this.#seen.set(id,{id,time,bytes,received:Date.now()});this.#bytes+=bytes;this.#keepWithinBounds();
return!this.#handled.delete(id)}noteGap(until){const gap2=`${until.time} ${until.id}`;const unhandled=this.#unhandled;if(this.#gaps.
has(gap2)||this.#seen.has(until.id))return false;if(unhandled===void 0&&this.#handled.has(until.id))return false;if(!this.#isLive&&
!this.#isLate(until)){const seen=[...this.#handled.values(),...this.#seen.values()];if(isKnownGap({after:this.#base??void 0,
seen,gone:this.#gone,unhandled},until))return false}if(this.#gaps.size===MAX_GAPS)this.#gaps.clear();this.#gaps.add(gap2);
return true}get asked(){return this.#asked}#isLate(event){if(this.#settled!==void 0){return event.time<settlingEdge(this.#settled)}
const last=this.#isReplay?this.#base:this.#asked;return this.#listed!==void 0&&!!last&&!isAfter(event,last)}isBackdated({
time}){return time<(this.#base?.time??"")}get isExact(){return this.#settled!==void 0||this.#listed!==void 0}resume(now2=Date.
now()){if(this.#settled!==void 0&&this.#last!==void 0){return{after:this.#last.id,settled:this.#settled}}this.#asked=this.#base;
if(this.#base===void 0)return void 0;if(this.#listed!==void 0)return{after:this.#base?.id??null,listed:this.#listed};this.#forgetOutsideWindow(
now2);return{after:this.#base?.id??null}}resumeBehind(takesSettled){const behind=this.#asked=this.#behind;if(behind===void 0)
return void 0;const moment=this.#settled??this.#listed;const after=behind?.id??null;if(moment===void 0)return{after};const isFarBack=(behind?.
time??"")<settlingEdge(moment);if(isFarBack&&takesSettled&&this.#settled!==void 0&&this.#last!==void 0){return{after:this.#last.
id,settled:this.#settled}}return{after,listed:moment}}#keepWithinBounds(){if(!this.isExact){if(this.#seen.size>2*MAX_EVENTS||
this.#bytes>2*MAX_BYTES)this.#forgetBefore("");return}if(this.#seen.size<=2*MAX_SETTLING_EVENTS)return;const listed=this.#isReplay?
this.#listedEdge:"";for(const[id,{time}]of this.#seen){if(this.#seen.size<=MAX_SETTLING_EVENTS&&time>=listed)return;this.#forget(
id)}}#forgetSettled(moment){const latest=millisecondsOf(moment)-SETTLING_MS;const edge=startOfMillisecond(latest);for(const event of this.#seen.
values()){if(event.received>=latest)return;if(event.time<edge)this.#leaveBehind(event)}}#forgetOutsideWindow(now2){let newest="";
for(const{time}of this.#seen.values())if(time>newest)newest=time;const newestMs=Math.min(millisecondsOf(newest),now2);this.#forgetBefore(
newestMs>=WINDOW_MS?startOfMillisecond(newestMs-WINDOW_MS):"")}#forgetBefore(edge,last){for(const event of this.#seen.values()){
if(!last&&event.time>=edge&&this.#seen.size<=MAX_EVENTS&&this.#bytes<=MAX_BYTES)return;this.#forget(event.id);this.#base=
this.#behind=event;if(event.id===last?.id)return}}#leaveBehind(event){this.#forget(event.id);if(!this.#base||isAfter(event,
this.#base))this.#base=event;if(!this.#behind||isAfter(event,this.#behind))this.#behind=event}#forget(id){this.#bytes-=this.#seen.
get(id)?.bytes??0;this.#seen.delete(id)}};function settlingEdge(moment){return startOfMillisecond(millisecondsOf(moment)-
SETTLING_MS)}var ClientSubscriptions=class{#client;#range;#via;#texts;#beginsAnew;#resumePoint=new ResumePoint;#wanted=new Map;#matching;#held=new Set;#refused=new Map;#waiters=new FilterWaiters;#ask;#asked=0;#syncIsDue=false;#hasMoreToAsk=false;constructor(client,range,{
via=false,beginsAnew=false,texts}){this.#client=client;this.#range=range;this.#via=via;this.#texts=texts;this.#beginsAnew=
beginsAnew;const position=startPosition(range.from);if(position!==void 0)this.#resumePoint.beginAt(position)}get isAsked(){
return!this.#syncIsDue&&!this.#hasMoreToAsk}get areInForce(){return this.#held.size===this.#wanted.size}hasRefused(filter){
return this.#refused.has(filter)}add(filter){if(this.#wanted.has(filter))return;this.#wanted.set(filter,{had:false,since:void 0});
this.#matching=void 0;this.#syncSoon()}remove(filter){this.#refused.delete(filter);this.#matching=void 0;if(this.#wanted.
delete(filter))this.#syncSoon()}clear(){this.#wanted.clear();this.#matching=void 0;this.sync()}settled(filters=[...this.#wanted.
keys()]){for(const filter of filters){const reason2=this.#refused.get(filter);if(reason2!==void 0)return Promise.reject(
this.#refusal(reason2))}this.#syncSoon();return this.#waiters.add(filters)}fail(error){this.#waiters.fail(error)}disconnected(){
if(this.#beginsAnew)this.#resumePoint.clear();this.#resumePoint.disconnected(this.#asked===1&&!this.#ask);this.#asked=0;
for(const filter of this.#held){const wanted=this.#wanted.get(filter);if(wanted!==void 0)wanted.had=!this.#beginsAnew}this.#held.
clear();this.#refused.clear();this.#ask=void 0}#syncSoon(){if(this.#syncIsDue)return;this.#syncIsDue=true;queueMicrotask(
()=>{this.#syncIsDue=false;this.sync()})}sync(){if(!this.#client.isOpen)return;const dropped=[...this.#held].filter(filter=>!this.#wanted.
has(filter));if(dropped.length>0){this.#client.tell("__unsubscribe",{topic:dropped});for(const filter of dropped)this.#held.
delete(filter)}const missing=[...this.#wanted].filter(([filter])=>!this.#held.has(filter)&&!this.#refused.has(filter));if(this.#ask===
void 0&&missing.length>0)this.#askFor(missing);this.#hasMoreToAsk=missing.some(([filter])=>!this.#ask?.has.has(filter));
this.#waiters.resolve(filter=>this.#held.has(filter)||!this.#wanted.has(filter));this.#client.settled()}#askFor(missing){
const had=missing.filter(([,{had:had2}])=>had2).map(([filter])=>filter);if(had.length===0){return this.#subscribe({filters:missing.
map(([filter])=>filter),kind:"first"},this.#beginning())}const beginning=this.#resumePoint.resume()??this.#range.stored;
if(beginning===void 0)this.#askAnew(had,"the hub reports no positions");else this.#subscribe({filters:had,kind:"again"},
beginning)}#beginning(){const resumed=this.#range.from==="now"?void 0:this.#resumePoint.resume();return resumed??this.#range.
stored??{replay:0}}#askAnew(filters,reason2){this.#resumePoint.clear();this.#subscribe({filters,kind:"anew",reason:reason2},
{replay:0})}#subscribe(ask2,beginning){const ref=`subscribe ${++this.#asked}`;this.#ask={reason:"",...ask2,has:new Set(ask2.
filters),ref,isFromNow:"replay"in beginning&&beginning.replay===0};const via=this.#via?{via:true}:{};const until=this.#range.
until();const text=this.#texts;this.#client.tell("__subscribe",{topic:ask2.filters,settled:true,...beginning,...via,until,
text},ref)}accepted({position,settled,until}){const ask2=this.#ask;if(ask2===void 0)return;this.#ask=void 0;if(this.#range.
until()!==void 0&&until===void 0){this.#refuse(ask2.filters,'this hub does not know "until", so the subscription would n\
ot end; update the hub');return this.sync()}if(position!==void 0)this.#resumePoint.begin(position);if(settled!==void 0)this.#resumePoint.
settled(settled,position??void 0);for(const filter of ask2.filters){this.#held.add(filter);const wanted=this.#wanted.get(
filter);if(wanted!==void 0&&ask2.isFromNow)wanted.since=position?.time?position:void 0}if(ask2.kind==="anew")this.#client.
missed(ask2.reason);if(ask2.kind==="first")this.#client.began(position,settled);this.sync()}rejected(answer){const ask2=this.#ask;
if(ask2===void 0||!isAbout(ask2,answer))return false;this.#ask=void 0;const[culprit]=ask2.filters.length>1?ask2.filters.
filter(filter=>filter===answer.topic):[];if(culprit!==void 0){this.#refuse([culprit],answer.reason)}else if(ask2.kind===
"again"){this.#askAnew(ask2.filters,answer.reason);return true}else{this.#refuse(ask2.filters,answer.reason)}this.sync();
return true}concerns({topic}){const topics2=Array.isArray(topic)?topic:[topic];return topics2.some(topic2=>typeof topic2===
"string"&&this.#held.has(topic2))}#refuse(filters,reason2){for(const filter of filters)this.#refused.set(filter,reason2);
this.#waiters.reject(new Set(filters),this.#refusal(reason2));this.#client.refused(filters,reason2)}#refusal(reason2){return new BusError(
`${this.#client.hub}: ${reason2}`)}isNew(topic,key,bytes){if(this.#range.from==="start")this.#resumePoint.begin(null);if(!this.#resumePoint.
note(key,bytes))return false;return this.#ask?.kind!=="again"||this.#resumePoint.isExact||!this.#isTooOld(topic,key)}settledBefore(time){
this.#resumePoint.settled(time)}listedBefore(time){this.#resumePoint.listed(time);this.#range.listed(time)}isNewGap(until){
return this.#resumePoint.noteGap(until)}#isTooOld(topic,key){if(this.#resumePoint.isBackdated(key))return false;if(this.#matching===
void 0){this.#matching=new FilterTree;for(const[filter,wanted]of this.#wanted)this.#matching.add(filter,wanted)}for(const{
since}of this.#matching.match(topic)){if(since===void 0||isAfter(key,since))return false}return true}};function isAbout(ask2,{
ref,topic}){if(ref!==void 0)return ref===ask2.ref;if(typeof topic==="string")return ask2.has.has(topic);return JSON.stringify(
topic)===JSON.stringify(ask2.filters)}var FilterWaiters=class{#waiters=new Set;add(filters){return new Promise((resolve,reject)=>this.#waiters.
add({filters,resolve,reject}))}resolve(isInForce){for(const{resolve}of this.#take(({filters})=>filters.every(isInForce)))
resolve()}reject(filters,error){for(const{reject}of this.#take(waiter=>waiter.filters.some(filter=>filters.has(filter)))){
reject(error)}}fail(error){for(const{reject}of this.#take(()=>true))reject(error)}#take(isTaken){const taken=[...this.#waiters].
filter(isTaken);for(const waiter of taken)this.#waiters.delete(waiter);return taken}};var MAX_QUEUE_BYTES=1024*1024;var TOO_LARGE=1009;var TOO_MANY_ERRORS=1008;var HubClient=class{#transport;#handlers;#parse;#timing;#subscriptions;#queue;#identification=new Identification(
envelope=>this.#connection?.send(envelope));#connection;#retry;#attempts=0;#isHub=false;#paused=false;#closing;#failure;constructor(transport,handlers,options={}){
this.#transport=transport;this.#handlers=handlers;this.#parse=options.parse??(text=>JSON.parse(text));this.#timing={...TIMING,
idleMs:transport.idleMs??TIMING.idleMs,...options.timing};this.#queue=new PublishQueue(transport.name,options.maxQueueBytes??
MAX_QUEUE_BYTES);this.#subscriptions=this.#subscriptionsOf(options);this.#connect()}get isOpen(){return this.#connection?.
isOpen??false}add(filter){if(this.#closing===void 0)this.#subscriptions.add(filter)}remove(filter){this.#subscriptions.remove(
filter)}async settled(filters){if(this.#closing!==void 0)throw this.#closedError();await this.#subscriptions.settled(filters)}get isLive(){
return this.#subscriptions.areInForce}hasRefused(filter){return this.#subscriptions.hasRefused(filter)}publish(topic,envelope){
if(this.#closing!==void 0)throw this.#closedError();const published=this.#queue.add(topic,envelope);this.#send();return published}tell(type,payload2,ref){
this.#connection?.send(JSON.stringify({type,id:"",payload:payload2,ref}))}identity(){if(this.#closing!==void 0)throw this.#closedError();
return this.#identification.ask()}pause(){if(this.#paused)return;this.#paused=true;this.#leave()}resume(){if(!this.#paused)
return;this.#paused=false;if(this.#failure===void 0)this.#connect()}close(){return this.#closing??=this.#drainAndLeave()}fail(error){
this.#closing??=Promise.resolve();this.#end(error)}async#drainAndLeave(){this.#subscriptions.fail(this.#closedError());this.#subscriptions.
clear();if(this.#queue.size>0&&!this.#paused)await waitAtMost(this.#timing.drainMs,this.#queue.drained);await this.#end(
this.#closedError())}#end(error){this.#failure??=error;this.#subscriptions.fail(this.#failure);this.#queue.fail(this.#failure);
this.#identification.fail(this.#failure);return this.#leave()}#closedError(){return this.#failure??new BusError(`the con\
nection to ${this.#transport.name} was closed`)}#connect(){this.#connection=new ClientConnection(this.#transport,{opened:()=>{
this.#subscriptions.sync();this.#identification.connected();this.#handlers.opened?.()},received:text=>this.#receive(text),
ended:ending=>this.#ended(ending)},this.#timing)}#ended(ending){this.#forgetConnection(ending.code===TOO_LARGE);const{name,
canReconnect}=this.#transport;if(!canReconnect||ending.code===UNAUTHORIZED){this.fail(canReconnect?revokedError(name,ending.
reason):new BusError(`cannot reach the hub over ${name}: ${ending.reason}; open another connection`));this.#handlers.ended?.(
ending);return}if(ending.code===TOO_MANY_ERRORS)this.#attempts=Infinity;const{retryMs,maxRetryMs}=this.#timing;const delayMs=retryDelay(
this.#attempts++,retryMs,maxRetryMs);this.#retry=setTimeout(()=>this.#connect(),delayMs);this.#handlers.ended?.(ending,delayMs)}#leave(){
clearTimeout(this.#retry);const closed=this.#connection?.close();this.#forgetConnection(false);return closed}#forgetConnection(wasTooLarge){
this.#connection=void 0;this.#subscriptions.disconnected();this.#identification.disconnected();this.#queue.reset(wasTooLarge)}#send(){
const connection3=this.#connection;if(connection3?.isOpen&&this.#subscriptions.isAsked)this.#queue.flush(frame=>connection3.
send(frame))}#subscriptionsOf(options){const isOpen=()=>this.isOpen;return new ClientSubscriptions({hub:this.#transport.
name,get isOpen(){return isOpen()},tell:(type,payload2,ref)=>this.tell(type,payload2,ref),settled:()=>this.#send(),began:(position,settled)=>this.#handlers.
began?.(position,settled),refused:(filters,reason2)=>this.#handlers.refused?.(filters,reason2),missed:reason2=>this.#handlers.
missed?.(reason2)},new ReplayRange(options),options)}#receive(text){const received2=readReceived(text,this.#parse);if(received2===
void 0){if(this.#isHub)return this.#handlers.error?.("the hub sent a frame that is not an envelope");return this.#connection?.
fail("it sent a frame that is not an envelope, so it is not a hub")}if(received2.type!=="__error")this.#attempts=0;if(isControl(
received2))this.#control(received2);else this.#event(received2,text)}#control({type,payload:payload2}){this.#isHub=true;
const answer=readAnswer(payload2);if(type==="__subscribed"){this.#subscriptions.accepted(answer);if(answer.settled!==void 0)
this.#handlers.settled?.(answer.settled)}else if(type==="__published"){const{id="",time=""}=answer.position??{};this.#queue.
answered(answer.ref,{id,time});this.#send()}else if(type==="__identity"){this.#identification.answered(answer.identity)}else if(type===
"__settled"&&answer.time!==void 0){this.#subscriptions.settledBefore(answer.time);this.#handlers.settled?.(answer.time)}else if(type===
"__listed"&&answer.time!==void 0){this.#subscriptions.listedBefore(answer.time);this.#handlers.listed?.(answer.time)}else if(type===
"__ended"){this.#handlers.finished?.()}else if(type==="__gap"){this.#gap(answer)}else if(type==="__error"){this.#error(answer)}else{
this.#handlers.control?.(type,payload2)}}#gap({after,position,reason:reason2}){if(position&&this.#closing===void 0&&this.#subscriptions.
isNewGap(position)){this.#handlers.gap?.({after,until:position,reason:reason2})}}#error(answer){if(this.#subscriptions.rejected(
answer))return;const failure=new(answer.refused?RefusedEventError:BusError)(`${this.#transport.name}: ${answer.reason}`);
if(this.#queue.answered(answer.ref,failure))return this.#send();if(this.#identification.rejected(answer.ref,failure))return;
if(this.#subscriptions.concerns(answer))this.#connection?.fail(answer.reason);else this.#handlers.error?.(answer.reason,
answer.ref,answer.refused)}#event(received2,text){let topic;try{topic=topicOf(received2)}catch(error){if(!(error instanceof
EnvelopeError))throw error;return this.#connection?.fail(`it sent an envelope without a topic: ${error.message}`)}const{
at,time=""}=received2;const canRepeat=this.#transport.canReconnect&&at!==void 0;if(canRepeat&&!this.#subscriptions.isNew(
topic,{id:at,time},text.length))return;if(this.#closing===void 0)this.#handlers.event(topic,received2,text)}};var REF="i\
dentify";var QUESTION=JSON.stringify({type:"__identify",id:"",payload:null,ref:REF});var Identification=class{#send;#isConnected=false;#asked;#isAnswered=false;constructor(send){
this.#send=send}ask(){if(this.#asked===void 0){this.#asked=Promise.withResolvers();this.#isAnswered=false;if(this.#isConnected)
this.#send(QUESTION)}return this.#asked.promise}connected(){this.#isConnected=true;if(this.#asked!==void 0)this.#send(QUESTION)}disconnected(){
this.#isConnected=false;if(this.#isAnswered)this.#asked=void 0}answered(identity){if(identity===void 0)return;this.#isAnswered=
true;this.#asked?.resolve(identity)}rejected(ref,error){if(ref!==REF)return false;this.fail(error);return true}fail(error){
if(!this.#isAnswered)this.#asked?.reject(error);this.#asked=void 0}};var GROUP_NAME=/^[A-Za-z0-9_-]{1,64}$/;function isGroupName(text){return GROUP_NAME.test(text)}function checkGroupName(name){
if(isGroupName(name))return;throw new BusError(`${JSON.stringify(name)} is not the name of a work group: use 1 to 64 let\
ters, digits, "-" and "_"`)}var IDS_A_REQUEST=1e3;var HubGroups=class{#transport;constructor(transport){this.#transport=transport}async list(){return await this.#ask(
"GET","work")}async jobs(group,states,limit){if(states?.length===0)return[];const parameters=new URLSearchParams(states?.
map(state3=>["state",state3]));if(limit!==void 0)parameters.set("limit",String(limit));return await this.#ask("GET",`${pathOf(
group)}?${parameters}`)}retry(group,ids){return this.#change(`${pathOf(group)}/retry`,ids)}drop(group,ids){return this.#change(
`${pathOf(group)}/drop`,ids)}async delete(group){await this.#ask("DELETE",pathOf(group))}async#change(path,ids){if(ids===
void 0)return await this.#changeSome(path,"*");let count3=0;for(let at=0;at<ids.length;at+=IDS_A_REQUEST){count3+=await this.#changeSome(
path,ids.slice(at,at+IDS_A_REQUEST).join("\n"))}return count3}async#changeSome(path,ids){const{jobs}=await this.#ask("PO\
ST",path,ids);return jobs}async#ask(method,path,body4){const{name}=this.#transport;let answer;try{answer=await this.#transport.
request?.(method,path,body4)}catch(error){const reason2=missingPermission(messageOf(error))??messageOf(error);throw new BusError(
`cannot ask ${name} for its work groups: ${reason2}`,{cause:error})}if(answer===void 0)throw new BusError(`cannot ask ${name}\
 for its work groups: use the hub's URL`);const{status,text}=answer;if(status<200||status>299)throw new BusError(`${name}\
: ${text.trimEnd()||`the answer was ${status}`}`);try{return text===""?void 0:JSON.parse(text)}catch(error){throw new BusError(
`${name} has answered with a text that is not JSON, so it is not a hub`,{cause:error})}}};function pathOf(group){checkGroupName(
group);return`work/${group}`}var ANSWER_MS=6e4;async function requestTo({url,token},method,path,body4){const target=new URL(path,url);target.protocol=
target.protocol==="wss:"?"https:":"http:";const response=await fetch(target,{method,body:body4,headers:token===void 0?{}:
{authorization:`Bearer ${token}`},redirect:"manual",signal:AbortSignal.timeout(ANSWER_MS)});return{status:response.status,
text:await response.text()}}var TOKEN_PROTOCOL_PREFIX="ollie.token.";function transportTo(address){const{url,token}=address;const protocols=token===void 0?[BATCH_PROTOCOL]:[BATCH_PROTOCOL,`${TOKEN_PROTOCOL_PREFIX}${token}`];
return{name:url,canReconnect:true,connect:()=>new WebSocket(url,protocols),explain:(reason2,status)=>connectFailureReason(
address,reason2,status),request:(method,path,body4)=>requestTo(address,method,path,body4)}}async function readStored(address,{filters,from,before,texts=[],onReach},onEvent,signal){if(filters.length===0)return true;
const{promise,resolve,reject}=Promise.withResolvers();const client=new HubClient({...transportTo(address),name:"the hub"},
{event:(topic,{at,time=""},line)=>{if(onEvent({id:at,topic,time,line}))return;client.close();resolve(false)},finished:()=>resolve(
true),control:(type,payload2)=>{const{time}=readAnswer(payload2);if(type==="__searched"&&time!==void 0)onReach?.(time)},
refused:(_filters,reason2)=>reject(new BusError(reason2)),ended:({reason:reason2},retryMs)=>{if(retryMs===void 0)reject(
new BusError(reason2))}},{from,until:before===void 0?"now":{before},texts:texts.length>0?texts:void 0});const stop2=()=>resolve(
false);signal.addEventListener("abort",stop2);for(const filter of filters)client.add(filter);try{return signal.aborted?false:
await promise}finally{signal.removeEventListener("abort",stop2);client.close()}}var REPLAY=50;var IDS=1e4;var EVERY=[">"];var utf86=new TextEncoder;var ADDRESS=addressWith();var Connection=class{#listener;#filters=EVERY;#client;#isAway=false;#isRefused=false;#ids=[];constructor(listener){
this.#listener=listener;this.#client=this.#connect({last:REPLAY});addEventListener("online",()=>this.connectNow())}get canPublish(){
return!this.#isAway}connectNow(){if(this.#client.isOpen||this.#isRefused)return;this.#listener.state({is:"connecting"});
this.#client.pause();this.#client.resume()}async useToken(token){const{status}=await requestTo(addressWith(token),"POST",
"login",void 0);if(status===401)return this.#listener.state({is:"refused",hadToken:true});this.#listener.state({is:"conn\
ecting"});this.#filters=EVERY;this.#reconnect({last:REPLAY})}read=(request,onEvent,signal)=>{const mayRead=filter=>this.#filters.
some(allowed=>filterCovers(allowed,filter));const filters=request.filters.every(mayRead)?request.filters:this.#filters;return readStored(
ADDRESS,{...request,filters},onEvent,signal)};get groups(){return new HubGroups(transportTo(ADDRESS))}async publish(topic,payload2){
checkTopic(topic);if(this.#isAway)throw new BusError("There is no connection to the hub now.");let client;do{client=this.#client;
await client.settled().catch(()=>{})}while(client!==this.#client);return await client.publish(topic,envelopeOf({topic,payload:utf86.
encode(payload2)}))}#reconnect(from){this.#client.close();this.#client=this.#connect(from)}#connect(from){const listener=this.#listener;
this.#isRefused=false;let hasBegun=false;const delivered=new Set(this.#ids);const begin=()=>{listener.state({is:"connect\
ed"});if(!hasBegun)listener.began();hasBegun=true};const client=new HubClient({...transportTo(ADDRESS),name:"the hub"},{
opened:()=>{this.#isAway=false;listener.state({is:"joining"});client.settled().then(begin,()=>{})},event:(topic,{at,time},line)=>{
if(at!==void 0){if(delivered.has(at))return;this.#ids.push(at);if(this.#ids.length===2*IDS)this.#ids=this.#ids.slice(IDS)}
const tense=client.isLive?"live":hasBegun?"missed":"past";listener.event({id:at,topic,time:time??new Date().toISOString(),
line,tense})},ended:async({opened,code},retryMs=0)=>{const until=Date.now()+retryMs;const isRefused=code===UNAUTHORIZED||
!opened&&await statusOf(ADDRESS).catch(()=>void 0)===401;if(client!==this.#client||client.isOpen)return;this.#isAway=true;
this.#isRefused=isRefused;if(isRefused)client.pause();listener.state(isRefused?{is:"refused",hadToken:code===UNAUTHORIZED}:
{is:"waiting",until})},refused:async(_filters,reason2)=>{const filters=await ownAccess().then(({subscribe})=>subscribe,()=>EVERY);
if(client!==this.#client)return;const isRestricted=!filters.includes(">")&&this.#filters===EVERY;if(isRestricted)this.#filters=
filters;if(filters.length===0||from==="now"&&!isRestricted){begin();return listener.forbidden(reason2)}if(!isRestricted)
listener.keepsNone();this.#reconnect(isRestricted?from:"now")},missed:()=>{this.#ids=[];delivered.clear();listener.missed()},
gap:({until})=>listener.gap(until.time),error:reason2=>listener.trouble(reason2)},{from});for(const filter of this.#filters)
client.add(filter);return client}};function addressWith(token){return parseHubAddress(new URL("./",location.href).href.replace(
/^http/,"ws"),token)}function viewOf(hash){const members=new URLSearchParams(hash.slice(1));return{search:members.get("search")??"",topic:members.
get("topic")||void 0,since:parseTime(members.get("since")??""),until:parseTime(members.get("until")??"")}}function hashOf({
search:search2,topic,since,until}){const members=new URLSearchParams;for(const[name,value]of Object.entries({search:search2,
topic,since,until}))if(value)members.set(name,value);return`#${members}`}var Ring=class{#items=[];#first=0;#characters=0;#maxItems;#maxCharacters;constructor(maxItems,maxCharacters){this.#maxItems=
maxItems;this.#maxCharacters=maxCharacters}get size(){return this.#items.length-this.#first}push(event){this.#items.push(
event);this.#characters+=event.line.length;let dropped=0;while(this.size>this.#maxItems||this.#characters>this.#maxCharacters&&
this.size>1){this.#dropOldest();dropped++}return dropped}#dropOldest(){this.#characters-=this.#items[this.#first++].line.
length;if(this.#first>this.#maxItems){this.#items.splice(0,this.#first);this.#first=0}}clear(){this.#items=[];this.#first=
0;this.#characters=0}list(){return this.#items.slice(this.#first)}};var PAGE_EVENTS=200;var PAGE_CHARACTERS=8e6;var CHUNK=2e3;var History=class{#readStored;#selection;#start;#next;constructor(readStored2,selection,time){
this.#readStored=readStored2;this.#selection=selection;this.#start=time;this.#next={since:time}}async later(signal,show){
const{filters,texts,matches}=this.#selection;const events=[];let characters=0;const report2=(isEnd2,reached)=>{const last=events.
at(-1)?.id;if(last!==void 0){this.#start=events[0].time;this.#next={after:last}}else if(reached!==void 0){this.#next={since:reached}}
show({events,isEnd:isEnd2,reached})};const onReach=time=>report2(false,time);const isEnd=await this.#readStored({filters,
texts,from:this.#next,onReach},event=>{if(!matches(event))return true;events.push(event);characters+=event.line.length;return events.
length<PAGE_EVENTS&&characters<PAGE_CHARACTERS},signal);if(!signal.aborted)report2(isEnd)}async earlier(signal,show){const{
filters,texts,matches}=this.#selection;let events=[];let isComplete=false;for(let count3=CHUNK;!isComplete;){const found=new Ring(
PAGE_EVENTS-events.length,PAGE_CHARACTERS);const asked=performance.now();let began=asked;let first;let isFull=false;const onReach=time=>{
if(first!==void 0)return;first=time;began=performance.now()};await this.#readStored({filters,texts,from:{last:count3},before:this.#start,
onReach},event=>{onReach(event.time);if(matches(event))isFull=found.push(event)>0||isFull;return true},signal);if(signal.
aborted)return;events=[...found.list(),...events];isFull||=events.length>=PAGE_EVENTS;const isEnd=first===void 0&&!isFull;
this.#start=(isFull?events[0].time:first)??this.#start;const last=events.at(-1)?.id;if(last!==void 0)this.#next={after:last};
isComplete=isFull||isEnd;show({events,isEnd,reached:isComplete?void 0:this.#start});if(performance.now()-began<2*(began-
asked))count3*=2}}};var strictUtf83=new TextDecoder("utf-8",{fatal:true,ignoreBOM:true});var LINE_CHARACTERS=300;var SPACED_CHARACTERS=4e3;var FULL_CHARACTERS=1e5;
function payloadLine(line,characters=LINE_CHARACTERS){const{text,bytes,value}=read(line);if(text===void 0)return`binary,\
 ${bytes?.length} bytes`;const isPlain=value===void 0||typeof value==="string"||text.length>SPACED_CHARACTERS;return onOneLine(
isPlain?text:JSON.stringify(numbersIn(value),null,1).replace(/\n\s*/g," "),characters)}function payloadInFull(line){const{
text,bytes,value}=read(line);if(text===void 0){const dump=hexDump(bytes??new Uint8Array);return{shown:cut(dump),whole:dump,
kind:"binary",size:bytes?.length??0}}const size=bytes?.length??new TextEncoder().encode(text).length;return{value:numbersIn(
value),shown:cut(text),whole:text,kind:value===void 0?"text":"JSON",size}}function read(line){const envelope=parseEnvelope(
line);const payload2=payloadOf(envelope);if(typeof payload2==="string"){return payload2===envelope.payload?{text:payload2}:
{text:payload2,value:envelope.payload}}let text;try{text=strictUtf83.decode(payload2);return{text,bytes:payload2,value:exactJson(
text)}}catch{return{text,bytes:payload2}}}function numbersIn(value){return value instanceof JsonText?parseJson(value.text):
value}function onOneLine(text,characters){const start=text.length>characters?`${text.slice(0,characters)}…`:text;return start.
replace(/\n$/,"").replace(/\r?\n/g,"↵").replace(/[\0-\x1f\x7f-\x9f\u2028\u2029]/g," ")}function cut(text){if(text.length<=
FULL_CHARACTERS)return text;return`${text.slice(0,FULL_CHARACTERS)}
… cut here: ${text.length-FULL_CHARACTERS} more characters`}function hexDump(bytes){const lines=[];for(let at=0;at<bytes.
length&&at<FULL_CHARACTERS/4;at+=16){const row=[...bytes.subarray(at,at+16)];const hex=row.map(byte=>byte.toString(16).padStart(
2,"0")).join(" ");const text=row.map(byte=>byte>=32&&byte<127?String.fromCharCode(byte):".").join("");lines.push(`${at.toString(
16).padStart(8,"0")}  ${hex.padEnd(47)}  ${text}`)}return lines.join("\n")}var EventRows=class{#list;#listener;#rows=new Map;constructor(list4,listener){this.#list=list4;this.#listener=listener;list4.
addEventListener("click",({target})=>{const button4=target instanceof Element?target.closest("button.event"):null;if(button4?.
parentElement)this.#toggle(button4.parentElement)})}get size(){return this.#rows.size}show(events){const now2=Date.now();
const kept=new Set(events);const free=[...this.#rows].filter(([event])=>!kept.has(event)).map(([,row])=>row);for(const row of free){
if(row.contains(document.activeElement))this.#list.parentElement?.focus({preventScroll:true});close(row)}const old=this.#rows;
let used=0;this.#rows=new Map(events.map(event=>[event,old.get(event)??fill(free[used++]??newRow2(),event,now2)]));for(const row of free.
slice(used))row.remove();arrange(this.#list,this.#rows.values())}#toggle(row){const[event]=[...this.#rows].find(([,found])=>found===
row)??[];if(event===void 0)return;if(row.childElementCount>1)return close(row);this.#listener.open?.();row.append(this.#detail(
event));row.firstElementChild?.setAttribute("aria-expanded","true")}#detail({id,topic,time,line}){const{value,shown,whole,
kind,size}=payloadInFull(line);const{headers={}}=JSON.parse(line);const detail=made("div","detail");const facts=made("dl");
const pairs=[["topic",topic],["time",time],["payload",`${kind}, ${sizeText(size)}`]];if(id!==void 0)pairs.push(["id",id]);
for(const[name,value2]of[...pairs,...Object.entries(headers)]){const pair=made("div");pair.append(made("dt","",name),made(
"dd","",String(value2)));facts.append(pair)}const actions=made("p","actions");const only=button2("Only this topic",()=>this.#listener.
choose(topic));actions.append(only,copyButton("Copy payload",whole),copyButton("Copy topic",topic));detail.append(facts,
actions,isBranch(value)?jsonTree(value):made("pre","",shown));return detail}};function newRow2(){const row=made("li");const button4=made(
"button","event");button4.type="button";button4.tabIndex=-1;button4.setAttribute("aria-expanded","false");button4.append(
made("span","time")," ",made("span","topic")," ",made("span","payload"));row.append(button4);return row}function fill(row,{
time,topic,line},now2){const[timeCell,topicCell,payloadCell]=row.querySelectorAll(".event > span");setText(timeCell,clockText(
millisecondsOf(time),now2));setName(topicCell,topic);setText(payloadCell,payloadLine(line));return row}function close(row){
row.querySelector(".detail")?.remove();row.firstElementChild?.setAttribute("aria-expanded","false")}function copyButton(text,copied){
const copy=button2(text,async()=>setText(copy,await copyText(copied)?"Copied":"Not copied"));return copy}function button2(text,onClick){
const element=made("button","",text);element.type="button";element.addEventListener("click",onClick);return element}async function copyText(text){
if(navigator.clipboard)return await navigator.clipboard.writeText(text).then(()=>true,()=>false);const focused=document.
activeElement;const box2=made("textarea","unseen");box2.value=text;document.body.append(box2);box2.select();const isCopied=document.
execCommand("copy");box2.remove();if(focused instanceof HTMLElement)focused.focus({preventScroll:true});return isCopied}
var MEMBERS=100;var OPEN_MEMBERS=200;var MAX_CHARACTERS=1e4;function isBranch(value){return typeof value==="object"&&value!==
null&&!JSON.isRawJSON?.(value)&&Object.keys(value).length>0}function jsonTree(value){const tree=made("div","tree");tree.
append(membersOf2(value,{left:OPEN_MEMBERS-Object.keys(value).length}));return tree}function membersOf2(branch,room){const list4=made(
"ul");const names=Object.keys(branch);const last=made("li");const button4=made("button");button4.type="button";last.append(
button4);let shown=0;const add=()=>{const rows=names.slice(shown,shown+MEMBERS).map(name=>memberOf(name,branch[name],room));
shown+=rows.length;last.before(...rows);setText(button4,`Show more: ${countText(names.length-shown)} left`);if(shown<names.
length)return;if(button4===document.activeElement)button4.closest("details")?.querySelector("summary")?.focus();last.remove()};
list4.append(last);button4.addEventListener("click",add);add();return list4}function memberOf(name,value,room){const row=made(
"li");const key=made("span","key",name);if(!isBranch(value)){row.append(key,": ",made("span","value",textOf(value)));return row}
const count3=Object.keys(value).length;const branch=made("details");const summary=made("summary");summary.append(key," ",
made("span","note",things(count3,Array.isArray(value)?"item":"member")));branch.append(summary);const fill2=()=>branch.append(
membersOf2(value,room));if(count3<=room.left){room.left-=count3;branch.open=true;fill2()}else branch.addEventListener("t\
oggle",fill2,{once:true});row.append(branch);return row}function textOf(value){const text=JSON.stringify(value);return text.
length<=MAX_CHARACTERS?text:`${text.slice(0,MAX_CHARACTERS)}… ${countText(text.length-MAX_CHARACTERS)} more characters`}var scroller=part("past-scroller",HTMLElement);var list=part("past",HTMLOListElement);var state=part("past-state",HTMLElement);
var tools=part("past-tools",HTMLElement);var stop=part("stop",HTMLButtonElement);var Past=class{#readStored;#rows;#history;#kind="\
event";#reading=new AbortController;constructor(readStored2,onChoose){this.#readStored=readStored2;this.#rows=new EventRows(
list,{choose:onChoose});part("earlier",HTMLButtonElement).addEventListener("click",()=>this.#turn("earlier"));part("late\
r",HTMLButtonElement).addEventListener("click",()=>this.#turn("later"));stop.addEventListener("click",()=>this.#reading.
abort());walkWithArrows(scroller,"button.event")}get size(){return this.#rows.size}show(time,direction,selection){this.hide();
scroller.hidden=tools.hidden=false;this.#history=new History(this.#readStored,selection,time);const isAll=selection.filters.
includes(">")&&selection.texts.length===0;this.#kind=isAll?"event":"event that matches";this.#turn(direction)}hide(){this.#begin();
scroller.hidden=tools.hidden=true;this.#rows.show([]);this.#showState("",false)}#begin(){this.#reading.abort();return this.#reading=
new AbortController}async#turn(direction){const reading=this.#begin();let text="Stopped";let size=0;this.#showState("Rea\
ding…",true);try{await this.#history?.[direction](reading.signal,page=>{if(page.events.length>size)this.#rows.show(page.
events);if(size===0)scroller.scrollTop=direction==="later"?0:scroller.scrollHeight;size=page.events.length;text=stateText(
page,direction,this.#kind);this.#showState(`${text}…`,true)})}catch(error){text=`The hub cannot show them: ${messageOf(
error)}.`}if(reading===this.#reading)this.#showState(text,false)}#showState(text,isReading){state.setAttribute("aria-bus\
y",String(isReading));stop.setAttribute("aria-disabled",String(!isReading));setText(state,text)}};function stateText({events,
isEnd,reached},direction,kind){const clock=time=>clockText(millisecondsOf(time),Date.now());const[first]=events;if(first===
void 0&&isEnd)return`There is no ${direction} ${kind}.`;const found=first===void 0?"No event so far":`${things(events.length,
"event")}, from ${clock(first.time)} to ${clock(events[events.length-1].time)}`;if(reached!==void 0){return`${found}; se\
arched ${direction==="earlier"?"back":"on"} to ${clock(reached)}`}return isEnd?`${found}. There is no ${direction} one.`:
found}function parseSearch(typed){const words=typed.split(/\s+/).filter(word=>word!=="");const isFilter=word=>!isLiteral(word)&&
(word.length>1||words.length===1);const filters=words.filter(isFilter);const sought=words.filter(word=>!isFilter(word));
const patterns=sought.map(patternOf);const matchesFilter=filters.length===0?()=>true:compileFilters(filters);return{filters,
hasText:patterns.length>0,texts:sought.map(plainPartOf).filter(text=>text!=="").slice(0,MAX_TEXTS),matches(topic,line){if(!matchesFilter(
topic))return false;const missing=patterns.filter(pattern=>!pattern.test(topic));if(missing.length===0)return true;const payload2=searchedText(
line);return missing.every(pattern=>pattern.test(payload2))}}}function patternOf(word){const source=word.replace(/[:,{}[\]]+|["\\]|[\^$.*+?()|/]/g,
(found,at)=>{if(found==='"')return String.raw`\\?"`;if(found==="\\")return String.raw`\\{1,2}`;if(!/[:,{}[\]]/.test(found))
return`\\${found}`;const signs=Array.from(found,sign=>sign.replace(/[{}[\]]/,"\\$&")).join("\\s*");return`${at===0?"":"\\\
s*"}${signs}${at+found.length===word.length?"":"\\s*"}`});return new RegExp(source,"iu")}function plainPartOf(word){const[
longest]=word.split(/[:,{}[\]"\\]/).sort((a,b)=>b.length-a.length);return Array.from(longest).slice(0,MAX_TEXT_CHARACTERS/
2).join("")}var ROWS2=1e3;var RECENT=3e3;var CHARACTERS=8e6;var FRAMES_APART_MS=200;var FLOOD_APART_MS=500;var BEYOND=2;var ROW_HEIGHT=24;
var scroller2=part("tail-scroller",HTMLElement);var list2=part("tail",HTMLOListElement);var empty=part("tail-empty",HTMLElement);
var state2=part("tail-state",HTMLElement);var said=part("tail-said",HTMLElement);var pauseButton=part("pause",HTMLButtonElement);
var Tail=class{#recent=new Ring(RECENT,CHARACTERS);#due=new Ring(ROWS2,CHARACTERS);#waiting=new Ring(ROWS2,CHARACTERS);#shown=[];#rows;#stored=new Set;#matches=()=>true;#isReading=false;#count=0;#pausedAt=Infinity;#dropped=0;#isFlooded=false;#draw=beforeNextFrame(
()=>this.#drawNow(),()=>this.#isFlooded?FLOOD_APART_MS:FRAMES_APART_MS);constructor(onChoose){this.#rows=new EventRows(list2,
{open:()=>this.pause(),choose:onChoose});pauseButton.addEventListener("click",()=>this.isPaused?this.resume():this.pause());
scroller2.addEventListener("scroll",()=>{if(scroller2.scrollTop>0)this.pause();this.#drawNow()});walkWithArrows(scroller2,
"button.event",{walk:()=>this.pause(),jump:edge=>{scroller2.scrollTop=edge==="Home"?0:scroller2.scrollHeight;this.#drawNow()}})}get isPaused(){
return this.#pausedAt!==Infinity}set isReading(isReading){this.#isReading=isReading;this.#draw()}add({id,topic,time,line}){
const event={order:this.#count++,id,topic,time,line};this.#recent.push(event);if(!this.#matches(event)||id!==void 0&&this.#stored.
has(id))return;if(this.isPaused)this.#dropped+=this.#waiting.push(event);else this.#due.push(event);this.#draw()}filter(matches){
this.#matches=matches;const known=new Set([...this.#known(),...this.#recent.list()]);const matching=[...known].filter(event=>event.
order>=0&&matches(event)).sort((a,b)=>a.order-b.order);this.clear();for(const event of matching)(event.order<this.#pausedAt?
this.#due:this.#waiting).push(event);this.#draw()}addStored(events){this.#isReading=false;const known=new Set(this.#known().
map(({id})=>id));const earlier=events.filter(({id})=>!known.has(id)).map(event=>({...event,order:-1}));this.#shown=[...this.#shown,
...earlier.reverse()].slice(0,ROWS2);for(const{id}of earlier)this.#stored.add(id);this.#draw()}get size(){return this.#shown.
length+this.#due.size+this.#waiting.size}#known(){return[...this.#shown,...this.#due.list(),...this.#waiting.list()]}clear(){
this.#due.clear();this.#waiting.clear();this.#dropped=0;this.#shown=[];this.#stored.clear();this.#draw()}pause(){if(this.
isPaused)return;const due=this.#shown.length>0?this.#due.list():[];if(due.length>0)this.#due.clear();for(const event of due)
this.#waiting.push(event);this.#pausedAt=due[0]?.order??this.#count;setText(pauseButton,"Resume");setText(said,"Paused");
this.#draw()}resume(){for(const event of this.#waiting.list())this.#due.push(event);this.#waiting.clear();this.#dropped=
0;this.#pausedAt=Infinity;scroller2.scrollTop=0;setText(pauseButton,"Pause");setText(said,"Resumed");this.#draw()}#drawNow(){
this.#isFlooded=this.#rows.size>BEYOND&&this.#due.size>=this.#rows.size;this.#shown=[...this.#due.list().reverse(),...this.#shown].
slice(0,ROWS2);this.#due.clear();const height=list2.querySelector("button")?.offsetHeight||ROW_HEIGHT;const end=Math.ceil(
(scroller2.scrollTop+scroller2.clientHeight)/height)+BEYOND;this.#rows.show(this.#shown.slice(0,end));list2.style.paddingBottom=
`${(this.#shown.length-this.#rows.size)*height}px`;empty.hidden=this.#shown.length>0;setText(empty,this.#emptyText());setText(
state2,this.#stateText())}#emptyText(){if(this.#isReading)return"Reading earlier events…";return this.#count===0?"No e\
vents yet.":"No event matches so far."}#stateText(){if(!this.isPaused)return"";const waiting=`Paused; ${countText(this.#waiting.
size)} waiting`;if(this.#dropped===0)return`${waiting}. Up to ${countText(ROWS2)} are kept.`;return`${waiting}. Dropped \
before them: ${countText(this.#dropped)}.`}};var STORED=100;var SEARCHED=5e3;var MAX_NAMED=100;var PAUSE_MS=300;var chosenButton=part("chosen",HTMLButtonElement);var liveEvents=part(
"tail-scroller",HTMLElement);var liveTools=part("live-tools",HTMLElement);var searchPast=part("search-past",HTMLButtonElement);
var EventView=class{tail;#readStored;#table;#past;#searchBox;#timeChoice;#view=viewOf(location.hash);#search=parseSearch(
"");#hasPast=false;#reached;#reading=new AbortController;#timer;constructor(table3,readStored2){const choose=topic=>this.#go(
{topic});table3.onChoose=choose;this.#table=table3;this.#readStored=readStored2;this.tail=new Tail(choose);this.#past=new Past(
readStored2,choose);this.#timeChoice=new TimeChoice(period=>this.#go(period));this.#searchBox=new SearchBox((typed,search2)=>{
this.#search=search2;this.#view={...this.#view,search:typed};history.replaceState(null,"",hashOf(this.#view));this.#show()});
chosenButton.addEventListener("click",()=>this.#go({topic:void 0}));part("live",HTMLButtonElement).addEventListener("cli\
ck",()=>this.#go(LIVE));searchPast.addEventListener("click",()=>this.#go(untilNow()));addEventListener("popstate",()=>this.#follow());
this.#follow()}begin(hasPast){this.#hasPast=hasPast;if(!hasPast)this.#timeChoice.showNone();this.#show()}showCount(){const events=this.#time===
void 0?this.tail.size:this.#past.size;const count3=`${things(this.#table.matching.length,"topic")} and ${things(events,"\
event")} match`;const reach=this.#reached===void 0?"":`; payloads searched back to ${clockText(millisecondsOf(this.#reached),
Date.now())}`;this.#searchBox.showCount(this.#view.search===""?"":count3+reach)}get#time(){return this.#hasPast?this.#view.
since??this.#view.until:void 0}#go(change){history.pushState(null,"",hashOf({...this.#view,...change}));this.#follow()}#follow(){
this.#view=viewOf(location.hash);this.#searchBox.set(this.#view.search);this.#timeChoice.set(this.#view);this.#show()}#show(){
const{topic,since,search:search2}=this.#view;const time=this.#time;const{matches,texts}=this.#search;const isWanted=event=>(topic===
void 0||topic===event.topic)&&matches(event.topic,event.line);chosenButton.hidden=topic===void 0;setName(chosenButton,topic??
"");liveEvents.hidden=liveTools.hidden=time!==void 0;searchPast.hidden=!this.#hasPast||time!==void 0||search2===""&&topic===
void 0;this.#table.filter(this.#search,topic);this.tail.filter(isWanted);this.showCount();if(time===void 0)this.#past.hide();
this.#reading.abort();this.#reached=void 0;clearTimeout(this.#timer);this.#timer=setTimeout(()=>{const selection={filters:this.#filters??
[">"],texts,matches:isWanted};if(time===void 0)this.#addStored(selection);else this.#past.show(time,since===void 0?"earl\
ier":"later",selection)},PAUSE_MS)}get#filters(){if(this.#view.topic!==void 0)return[this.#view.topic];return this.#search.
filters.length>0?this.#search.filters:void 0}#filtersOfLast(){if(this.#filters!==void 0||!this.#search.hasText)return this.#filters??
[];return this.#table.matching.slice(-MAX_NAMED).map(({name})=>name)}async#addStored(selection){const{signal}=this.#reading=
new AbortController;const{hasText}=this.#search;const filters=this.#filtersOfLast();const reads=this.#hasPast?[this.#readLast(
{...selection,filters},STORED,signal)]:[];if(this.#hasPast&&hasText)reads.push(this.#readLast(selection,SEARCHED,signal));
this.tail.isReading=this.#hasPast&&(filters.length>0||hasText);const found=(await Promise.all(reads)).flat();if(signal.aborted)
return;const events=new Map(found.map(event=>[event.id,event]));this.tail.addStored([...events.values()].sort((a,b)=>a.time<
b.time?-1:1));this.showCount();this.#searchBox.sayCount()}async#readLast({filters,matches},last,signal){const found=new Ring(
STORED,CHARACTERS);let first;let count3=0;const add=event=>{first??=event;count3++;if(matches(event))found.push(event);return true};
await this.#readStored({filters,from:{last}},add,signal).catch(()=>{});if(count3===SEARCHED&&!signal.aborted)this.#reached=
first?.time;return found.list()}};var TYPING_MS=600;var box=part("search",HTMLInputElement);var reason=part("search-reas\
on",HTMLElement);var count=part("search-count",HTMLElement);var said2=part("search-said",HTMLElement);var SearchBox=class{#onChange;#inForce="";#timer;constructor(onChange){
this.#onChange=onChange;box.addEventListener("input",()=>this.#read());box.addEventListener("keydown",({key})=>{if(key===
"Escape")this.set("")})}set(text){if(box.value.trim()===text)return;box.value=text;this.#read()}showCount(text){setText(
count,text)}sayCount(){setText(said2,count.textContent??"")}#read(){clearTimeout(this.#timer);const text=box.value.trim();
try{const search2=parseSearch(text);this.#report("");if(text===this.#inForce)return;this.#inForce=text;this.#onChange(text,
search2)}catch(error){const still=this.#inForce===""?"every event":this.#inForce;this.#timer=setTimeout(()=>this.#report(
`${messageOf(error)}. Still showing ${still}.`),TYPING_MS)}}#report(text){setText(reason,text.slice(0,1).toUpperCase()+text.
slice(1));if(text==="")box.removeAttribute("aria-invalid");else box.setAttribute("aria-invalid","true")}};var choice=part(
"time",HTMLSelectElement);var timeBox=part("exact-time",HTMLInputElement);var none=part("no-past",HTMLElement);var TimeChoice=class{constructor(onChange){
choice.addEventListener("change",()=>{if(choice.value==="live")return onChange(LIVE);if(choice.value==="until")return onChange(
untilNow());const minutes=Number(choice.value)||60;onChange({since:new Date(Date.now()-minutes*6e4).toISOString(),until:void 0})});
timeBox.addEventListener("change",()=>{const time=new Date(timeBox.value);if(Number.isNaN(time.getTime()))return;onChange(
{...LIVE,[choice.value==="until"?"until":"since"]:time.toISOString()})})}set({since,until}){const time=since??until;choice.
value=time===void 0?"live":since===void 0?"until":"since";timeBox.hidden=time===void 0;timeBox.setAttribute("aria-label",
`Time of the ${since===void 0?"last":"first"} event`);if(time!==void 0)timeBox.value=localTime(new Date(millisecondsOf(time)))}showNone(){
choice.hidden=timeBox.hidden=true;none.hidden=false}};var LIVE={since:void 0,until:void 0};function untilNow(){return{since:void 0,
until:new Date().toISOString()}}function localTime(time){return new Date(time.getTime()-time.getTimezoneOffset()*6e4).toISOString().
slice(0,19)}var Seconds=class{#counts;#heard;#now;#known=0;constructor(length,now2){this.#counts=new Uint32Array(length+1);this.#heard=
new Uint8Array(length+1);this.#now=now2}advance(now2,heard){const passed=now2-this.#now;for(let i=Math.max(1,passed-this.#counts.
length+1);i<=passed;i++){const at=this.#index(this.#now+i);this.#counts[at]=0;this.#heard[at]=Number(heard)}if(passed>0){
this.#known=Math.min(this.#known+passed,this.#counts.length-1);this.#now=now2}if(heard)this.#heard[this.#index(this.#now)]=
1}add(second){if(second>this.#now||second<=this.#now-this.#counts.length)return;this.#counts[this.#index(second)]++}list(){
const length=this.#counts.length-1;return Array.from({length},(_,i)=>{const at=this.#index(this.#now-length+i);return i>=
length-this.#known&&(this.#heard[at]===1||this.#counts[at]>0)?this.#counts[at]:void 0})}#index(second){return second%this.#counts.
length}};var WINDOW_MS2=1e4;var DoneRates=class{#counts=new Map;add(group,done,time){const counts=this.#counts.get(group)??
[];this.#counts.set(group,counts);if(done<(counts.at(-1)?.done??0))counts.length=0;counts.push({time,done});while(counts.
length>2&&counts[1].time<=time-WINDOW_MS2)counts.shift();const[first]=counts;return time===first.time?0:(done-first.done)*
1e3/(time-first.time)}};var LOOK_MS2=2e3;var FIRST_LOOK_MS=5e3;var CELLS2=["number","number minor","number minor","number dead","number rate","n\
umber"];var panel2=part("groups-panel",HTMLElement);var body2=part("groups",HTMLTableSectionElement);var GroupPanel=class{poll=new Poll(
()=>this.#look());#groupsOf;#rates=new DoneRates;#dead;#rows=new Map;constructor(groupsOf){this.#groupsOf=groupsOf;this.#dead=
new DeadLetterPanel(groupsOf,()=>this.poll.now());body2.addEventListener("click",({target})=>{const name=target instanceof
Element?target.closest("tr")?.querySelector("button")?.textContent:void 0;if(name)this.#choose(name===this.#dead.group?void 0:
name)});walkWithArrows(part("groups-scroller",HTMLElement),"tbody button")}#choose(group){this.#dead.show(group);for(const[
name,row]of this.#rows){row.querySelector("button")?.setAttribute("aria-pressed",String(name===group))}}async#look(){const groups=await this.#groupsOf().
list().catch(()=>void 0);if(groups!==void 0)this.#draw(groups);return panel2.hidden?FIRST_LOOK_MS:LOOK_MS2}#draw(groups){
panel2.hidden=groups.length===0;const names=new Set(groups.map(({name})=>name));for(const[name,row]of this.#rows){if(names.
has(name))continue;row.remove();this.#rows.delete(name)}if(this.#dead.group!==void 0&&!names.has(this.#dead.group))this.#choose(
void 0);const rows=groups.map(group=>{const row=this.#rows.get(group.name)??newRow3(group);this.#rows.set(group.name,row);
drawRow2(row,group,this.#rates.add(group.name,group.done,performance.now()));return row});arrange(body2,rows);const chosen=groups.
find(({name})=>name===this.#dead.group);if(chosen!==void 0)this.#dead.update(chosen.jobs.dead)}};function newRow3({name,
filters}){const row=made("tr");const header=made("th");header.scope="row";const button4=made("button");setName(button4,name);
button4.type="button";button4.tabIndex=-1;button4.title=`${name}: ${filters.join(" ")}`;button4.setAttribute("aria-press\
ed","false");header.append(button4);row.append(header,...CELLS2.map(className=>made("td",className)));return row}function drawRow2(row,{
jobs,oldest},rate){const age=oldest===void 0?"":agoText(Date.now()-millisecondsOf(oldest));const texts=[jobs.waiting,jobs.
running,jobs.retrying,jobs.dead].map(countText);[...texts,rateText(rate),age].forEach((text,at)=>setText(row.cells[at+1],
text));row.classList.toggle("has-dead",jobs.dead>0)}var MAX_JOBS=100;var deadPanel=part("dead-panel",HTMLElement);var title=part(
"dead-title",HTMLElement);var list3=part("dead",HTMLOListElement);var note2=part("groups-note",HTMLElement);var retryAll=part(
"retry-all",HTMLButtonElement);var dropAll=part("drop-all",HTMLButtonElement);var DeadLetterPanel=class{group;#groupsOf;#onChange;#rows=new Map;constructor(groupsOf,onChange){
this.#groupsOf=groupsOf;this.#onChange=onChange;retryAll.addEventListener("click",()=>this.#change("retry"));dropAll.addEventListener(
"click",()=>this.#change("drop"))}show(group){this.group=group;deadPanel.hidden=true;this.#draw([]);setText(note2,"");if(group!==
void 0)this.#onChange()}async update(count3){const{group}=this;if(group===void 0)return;const jobs=count3===0?[]:await this.#groupsOf().
jobs(group,["dead"],MAX_JOBS).catch(()=>void 0);if(jobs===void 0||this.group!==group)return;const shown=count3>jobs.length?
`; ${countText(jobs.length)} shown`:"";setText(title,count3===0?`${group} has no dead jobs`:`${things(count3,"dead job")}\
 of ${group}${shown}`);retryAll.hidden=dropAll.hidden=list3.hidden=count3===0;this.#draw(jobs);deadPanel.hidden=false}#draw(jobs){
const ids=new Set(jobs.map(({id})=>id));for(const[id,row]of this.#rows){if(ids.has(id))continue;row.remove();this.#rows.
delete(id)}const rows=jobs.map(job=>{const row=this.#rows.get(job.id)??this.#newRow(job);this.#rows.set(job.id,row);return row});
arrange(list3,rows)}#newRow({id,topic,time,failures,reason:reason2}){const row=made("li","job");const name=made("span","\
topic");setName(name,topic);const text=made("span","reason",reason2??"");text.title=reason2??"";row.append(made("span","\
time",clockText(millisecondsOf(time),Date.now())),name,made("span","note",things(failures,"attempt")),text,this.#button(
"Retry","retry",id,topic),this.#button("Drop","drop",id,topic));return row}#button(text,action,id,topic){const button4=made(
"button","",text);button4.type="button";button4.setAttribute("aria-label",`${text} ${topic}`);button4.addEventListener("\
click",()=>this.#change(action,[id]));return button4}async#change(action,ids){const{group}=this;if(group===void 0)return;
try{const count3=await this.#groupsOf()[action](group,ids);setText(note2,`${things(count3,"job")} ${action==="retry"?"to\
 be tried again":"dropped"}`)}catch(error){setText(note2,messageOf(error))}this.#onChange()}};var form=part("publish",HTMLFormElement);var topicBox=part("publish-topic",HTMLInputElement);var payloadBox=part("publis\
h-payload",HTMLTextAreaElement);var button3=part("publish-button",HTMLButtonElement);var outcome=part("publish-outcome",
HTMLOutputElement);function startPublisher(connection3){form.addEventListener("submit",event=>{event.preventDefault();publish(
connection3)});payloadBox.addEventListener("keydown",event=>{if(event.key==="Enter"&&(event.ctrlKey||event.metaKey))form.
requestSubmit()})}function enablePublisher(isConnected){button3.setAttribute("aria-disabled",String(!isConnected))}async function publish(connection3){
report("Publishing…","busy");try{const{time}=await connection3.publish(topicBox.value.trim(),payload());report(`Publis\
hed at ${clockText(millisecondsOf(time),Date.now())}`,"good")}catch(error){report(messageOf(error),"bad")}}function payload(){
const text=payloadBox.value;if(new FormData(form).get("kind")!=="json")return text;try{return payloadOfJson(exactJson(text))}catch(error){
throw new Error(`This is not JSON: ${messageOf(error)}`)}}function report(text,how){outcome.dataset.how=how;setText(outcome,
text)}var SETTING="letter-keys";var TYPING="input:not([type=radio], [type=checkbox]), textarea, select, dialog, dialog *";var help=part(
"help",HTMLDialogElement);var choice2=part("letter-keys",HTMLInputElement);var search=part("search",HTMLInputElement);var pause=part(
"pause",HTMLButtonElement);var ACTIONS=new Map([["/",()=>search.select()],["p",()=>pause.checkVisibility()&&pause.click()],
["t",()=>part("topics-scroller",HTMLElement).focus()],["e",()=>document.querySelector(".events .scroller:not([hidden])")?.
focus()],["n",()=>part("publish-topic",HTMLInputElement).select()],["?",()=>help.showModal()]]);function startShortcuts(){
part("help-button",HTMLButtonElement).addEventListener("click",()=>help.showModal());part("help-close",HTMLButtonElement).
addEventListener("click",()=>help.close());choice2.checked=storage()?.getItem(SETTING)!=="off";choice2.addEventListener(
"change",()=>storage()?.setItem(SETTING,choice2.checked?"on":"off"));addEventListener("keydown",event=>{const{key,target,
altKey,ctrlKey,metaKey,repeat}=event;const isTyping=target instanceof Element&&target.matches(TYPING);const action=ACTIONS.
get(key);if(action===void 0||isTyping||altKey||ctrlKey||metaKey||repeat||!choice2.checked)return;event.preventDefault();
action()})}function storage(){try{return globalThis.localStorage}catch{return void 0}}var connection=part("connection",HTMLElement);var stateText2=part("connection-state",HTMLElement);var waitText=part("con\
nection-wait",HTMLElement);var connectButton=part("connect-now",HTMLButtonElement);var tokenForm=part("token-form",HTMLFormElement);
var tokenBox=part("token",HTMLInputElement);var tokenReason=part("token-reason",HTMLElement);var notice=part("notice",HTMLElement);
var noticeText=part("notice-text",HTMLElement);var noticeButton=part("notice-close",HTMLButtonElement);var counting;function startStatus(hub){
connectButton.addEventListener("click",()=>hub.connectNow());noticeButton.addEventListener("click",()=>notice.hidden=true);
tokenForm.addEventListener("submit",async event=>{event.preventDefault();try{await hub.useToken(tokenBox.value.trim())}catch(error){
setText(tokenReason,messageOf(error))}})}function showState(state3){clearInterval(counting);setText(waitText,"");if(state3.
is==="waiting")showWait(state3.until);if(state3.is==="connecting"&&connection.dataset.state==="waiting")return;connection.
dataset.state=state3.is;connectButton.hidden=state3.is!=="waiting";setText(stateText2,WORDS[state3.is]);if(state3.is==="\
refused")showToken(state3.hadToken);if(state3.is==="connected"){tokenForm.hidden=true;tokenBox.value=""}}var WORDS={connecting:"\
Connecting",joining:"Catching up",connected:"Connected",waiting:"Reconnecting",refused:"Token needed"};function showNotice(text){
setText(noticeText,text);notice.hidden=false}function showWait(until){const count3=()=>{const seconds2=Math.ceil((until-
Date.now())/1e3);setText(waitText,seconds2>1?`in ${seconds2} s`:"")};count3();counting=setInterval(count3,250)}function showToken(hadToken){
const wasHidden=tokenForm.hidden;tokenForm.hidden=false;setText(tokenReason,hadToken?"The hub does not take this token.":
"This hub asks for a token.");if(wasHidden&&document.activeElement===document.body)tokenBox.focus();else if(!wasHidden)tokenBox.
select()}function ownText(text){return` ${text}`.slice(1)}var WINDOW=10;var MAX_CHARACTERS2=4e3;var START_CHARACTERS=2e3;var Topics=class{#topics=new Map;#running=new Map;#passed=[];#now;#start;#max;overflowed=false;constructor(max,now2){
this.#max=max;this.#now=now2;this.#start=now2}get size(){return this.#topics.size}get window(){return Math.max(1,Math.min(
WINDOW,this.#now-this.#start))}add({topic:name,time,line},isLive){let topic=this.#topics.get(name);if(topic===void 0)topic=
{name,line:"",time:"",recent:0};else this.#topics.delete(name);this.#topics.set(name,topic);if(time>=topic.time){topic.line=
line.length>MAX_CHARACTERS2?shortened(line):ownText(line);topic.time=time}if(isLive)this.#running.set(topic,(this.#running.
get(topic)??0)+1);if(this.#topics.size<=this.#max)return;this.overflowed=true;for(const oldest of this.#topics.keys()){if(this.#topics.
size<=this.#max*.9)break;this.#topics.delete(oldest)}}advance(now2){for(let passed=Math.min(now2-this.#now,SPARK_SECONDS+
1);passed>0;passed--){for(const[topic,count3]of this.#running)topic.recent+=count3;this.#passed.push(this.#running);this.#running=
new Map;for(const[topic,count3]of this.#passed.at(-1-WINDOW)??[])topic.recent-=count3;if(this.#passed.length>SPARK_SECONDS)
this.#passed.shift()}this.#now=Math.max(now2,this.#now)}countsOf(topic){return this.#passed.map(counts=>counts.get(topic)??
0)}matching({matches}){return[...this.#topics.values()].filter(({name,line})=>matches(name,line))}};function firstOf(topics2,length,order){
let found=[];let last;for(const topic of topics2){if(last!==void 0&&order(topic,last)>0)continue;found.push(topic);if(found.
length<4*length)continue;found=found.sort(order).slice(0,length);last=found[length-1]}return found.sort(order).slice(0,length)}
function shortened(line){return JSON.stringify({type:"shortened",id:"",payload:payloadLine(line,START_CHARACTERS)})}var byName=(a,b)=>a.
name<b.name?-1:1;var byTime=(a,b)=>a.time===b.time?byName(a,b):a.time<b.time?1:-1;var ORDERS={rate:(a,b)=>b.recent-a.recent||
byTime(a,b),seen:byTime,topic:byName};var SPARK_SECONDS=60;var SPARK_HEIGHT=16;var FULL=4;function sparkline(counts){const highest=Math.
max(FULL,...counts);const begin=SPARK_SECONDS-counts.length;return counts.map((count3,at)=>{if(count3===0)return"";const height=Math.
max(1.5,count3/highest*SPARK_HEIGHT).toFixed(1);return`M${begin+at} ${SPARK_HEIGHT}v-${height}h1v${height}z`}).join("")}var SVG="http://www.w3.org/2000/svg";var BEYOND2=4;var ROW_HEIGHT2=24;var SORTED=128;var scroller3=part("topics-scroller",
HTMLElement);var table=part("topics-table",HTMLTableElement);var body3=part("topics",HTMLTableSectionElement);var note3=part(
"topics-note",HTMLElement);var empty2=part("topics-empty",HTMLElement);var TopicTable=class{onChoose=()=>{};#topics;#order="\
rate";#search={matches:()=>true};#chosen;#matching=[];#sorted=[];#rows=new Map;constructor(topics2){this.#topics=topics2;
body3.addEventListener("click",({target})=>{const name=target instanceof Element?target.closest("tr")?.querySelector("bu\
tton")?.textContent:void 0;if(name)this.onChoose(name===this.#chosen?void 0:name)});for(const button4 of scroller3.querySelectorAll(
"[data-order]")){button4.addEventListener("click",()=>this.#sort(button4.getAttribute("data-order")??""))}scroller3.addEventListener(
"scroll",()=>this.#drawRows());walkWithArrows(scroller3,"tbody button",{jump:edge=>{scroller3.scrollTop=edge==="Home"?0:
scroller3.scrollHeight;this.#drawRows()}});this.#sort(this.#order)}get matching(){return this.#matching}filter(search2,chosen){
this.#search=search2;this.#chosen=chosen;this.#begin()}draw(){this.#matching=this.#topics.matching(this.#search);if(!body3.
matches(":hover")&&!body3.contains(document.activeElement))this.#sorted=[];this.#drawRows();const{size,overflowed}=this.#topics;
empty2.hidden=this.#matching.length>0;setText(empty2,size===0?"No topics yet.":"No topic matches.");setText(note3,noteOf(
size,this.#matching.length,overflowed))}#drawRows(){const height=body3.rows[0]?.offsetHeight||ROW_HEIGHT2;const start=Math.
max(0,Math.floor(scroller3.scrollTop/height)-BEYOND2);const end=Math.ceil((scroller3.scrollTop+scroller3.clientHeight)/height)+
BEYOND2;this.#sortUpTo(end);const shown=this.#sorted.slice(start,end);this.#arrange(shown);table.style.marginTop=`${start*
height}px`;table.style.marginBottom=`${Math.max(0,this.#matching.length-start-shown.length)*height}px`;table.setAttribute(
"aria-rowcount",String(this.#matching.length+1));const now2=Date.now();shown.forEach((topic,at)=>{const row=this.#rows.get(
topic);if(row===void 0)return;row.row.setAttribute("aria-rowindex",String(start+at+2));drawRow3(row,topic,{now:now2,topics:this.#topics,
isChosen:topic.name===this.#chosen})})}#sortUpTo(end){if(this.#sorted.length>=Math.min(end,this.#matching.length))return;
let length=SORTED;while(length<end)length*=2;const first=firstOf(this.#matching,length,ORDERS[this.#order]);this.#sorted=
[...new Set([...this.#sorted,...first])]}#arrange(shown){const rows=this.#rows;const kept=new Set(shown);const free=[];[
...rows].forEach(([topic,row],at)=>{if(kept.has(topic))return;if(row.row.contains(document.activeElement))scroller3.focus(
{preventScroll:true});if(at<shown.length&&!rows.has(shown[at]))rows.set(shown[at],row);else{row.row.remove();free.push(row)}});
this.#rows=new Map(shown.map(topic=>[topic,rows.get(topic)??free.pop()??newRow4()]));arrange(body3,Array.from(this.#rows.
values(),({row})=>row))}#sort(order){this.#order=order;for(const button4 of scroller3.querySelectorAll("[data-order]")){
const isChosen=button4.getAttribute("data-order")===order;const direction=order==="topic"?"ascending":"descending";button4.
closest("th")?.setAttribute("aria-sort",isChosen?direction:"none")}this.#begin()}#begin(){this.#sorted=[];scroller3.scrollTop=
0;this.draw()}};function newRow4(){const row=made("tr");const header=made("th");header.scope="row";const name=made("butt\
on","topic");name.type="button";name.tabIndex=-1;header.append(name);const[payload2,rates,time,age]=["payload","number r\
ate","number time","number"].map(className=>made("td",className));const spark=document.createElementNS(SVG,"path");const rate=made(
"span");rates.append(chartOf(spark),rate);row.append(header,payload2,rates,time,age);return{row,name,payload:payload2,spark,
rate,time,age,line:""}}function chartOf(path){const chart2=document.createElementNS(SVG,"svg");chart2.setAttribute("view\
Box",`0 0 ${SPARK_SECONDS} ${SPARK_HEIGHT}`);chart2.setAttribute("aria-hidden","true");chart2.append(path);return chart2}
function drawRow3(cells,topic,{now:now2,topics:topics2,isChosen}){const{row,name,payload:payload2,spark,rate,time,age}=cells;
setName(name,topic.name);name.setAttribute("aria-pressed",String(isChosen));if(cells.line!==topic.line)setText(payload2,
payloadLine(topic.line));cells.line=topic.line;setText(rate,rateText(topic.recent/topics2.window));const seen=millisecondsOf(
topic.time);setText(time,clockText(seen,now2).replace(/\.\d+$/,""));setText(age,agoText(now2-seen));row.classList.toggle(
"quiet",topic.recent===0);const path=sparkline(topics2.countsOf(topic));if(spark.getAttribute("d")!==path)spark.setAttribute(
"d",path)}function noteOf(size,matching,overflowed){if(size===0)return"";const all=overflowed?`the ${countText(size)} se\
en last`:countText(size);return matching===size?all:`${countText(matching)} of ${all}`}var MAX_TOPICS=2e4;var received=part("received",HTMLElement);var seconds=new Seconds(SECONDS,secondOf(Date.now()));var topics=new Topics(
MAX_TOPICS,secondOf(Date.now()));var count2=0;var keepsEvents=true;var wasConnected=false;var lostAt="";var drawFigures=beforeNextFrame(
()=>{drawChart(seconds.list());setText(received,countText(count2))});var drawTopics=beforeNextFrame(()=>{table2.draw();view.
showCount()});var table2=new TopicTable(topics);var view=new EventView(table2,(...request)=>connection2.read(...request));
var polls=[new GroupPanel(()=>connection2.groups).poll,new ClientPanel().poll];var connection2=new Connection({state(state3){
advance(Date.now());if(wasConnected&&state3.is!=="connected")lostAt=new Date().toLocaleTimeString("en-GB");wasConnected=
state3.is==="connected";showState(state3);for(const poll of polls){if(wasConnected)poll.begin();else poll.end()}enablePublisher(
connection2.canPublish)},began(){view.begin(keepsEvents);if(keepsEvents)readState()},event(event){const{tense}=event;const now2=Date.
now();advance(now2);count2++;topics.add(event,tense==="live");if(tense!=="past")seconds.add(secondOf(tense==="live"?now2:
millisecondsOf(event.time)));view.tail.add(event)},keepsNone(){keepsEvents=false},missed(){showNotice(`Events may have b\
een missed: the connection was lost at ${lostAt}, and the hub's bus keeps none.`)},gap(until){const last=clockText(millisecondsOf(
until),Date.now());showNotice(`Events are missing, the last from ${last}: they were removed before this page could have \
them.`)},forbidden(reason2){showNotice(`The hub refuses: ${reason2}.`)},trouble(reason2){showNotice(`The hub says: ${reason2}`)}});
part("host",HTMLElement).textContent=location.host;document.title=`Ollie on ${location.host}`;part("clear",HTMLButtonElement).
addEventListener("click",()=>view.tail.clear());startPublisher(connection2);startStatus(connection2);startShortcuts();tick();
async function readState(){const add=event=>{topics.add(event,false);return true};try{await connection2.read({filters:["\
>"],from:"latest"},add,new AbortController().signal);table2.draw()}catch(error){showNotice(`Topics appear with their nex\
t event, because the hub cannot report their last one: ${messageOf(error)}.`)}}function tick(){const now2=Date.now();advance(
now2);drawFigures();drawTopics();setTimeout(tick,1010-now2%1e3)}function advance(now2){topics.advance(secondOf(now2));seconds.
advance(secondOf(now2),wasConnected)}function secondOf(milliseconds){return Math.floor(milliseconds/1e3)}
